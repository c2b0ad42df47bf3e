//! Tests the balancer against the real controller logic, in a simulated cluster with a simulated clock.

mod healing;
mod moves;
mod plans;
mod world;
