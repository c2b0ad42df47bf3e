//! Building blocks for Prometheus metrics: the text format, histograms and rates.

pub mod exposition;
pub mod histogram;
pub mod rate;
