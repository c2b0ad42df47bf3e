//! The hooks through which the simulation injects defects into the product and counts its rare branches.
//!
//! Without the cargo feature `enabled`, the hooks are constants that the compiler removes. With it, only a call of
//! `Defect::inject` turns a defect on: no config or environment variable can. The state is process-wide, because
//! the simulation runs one seed per process.

/// Defines an enum with the constant `ALL`, in which each variant's index is its discriminant.
macro_rules! listed_enum {
    ($(#[$doc:meta])* $name:ident: $($(#[$variant_doc:meta])+ $variant:ident,)+) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])+ $variant,)+
        }

        impl $name {
            /// All variants, in the order of their declaration.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];
        }
    };
}

mod defect;
mod rare_branch;

pub use defect::Defect;
pub use rare_branch::RareBranch;
