//! The functions of libc that the simulation replaces.
//!
//! The linker prefers a symbol of the executable to that of a shared library, so the standard library, Tokio and all other
//! crates call these definitions. Variadic functions are defined with fixed arguments, which have the same calling
//! convention on x86-64 and AArch64 Linux. A call that is missing here fails on a simulated descriptor with `EBADF`.
#![expect(unsafe_code, reason = "this module implements a C interface")]

use super::tcp::SysResult;

/// Calls libc's own definition of a function, whose signature must be the given one.
macro_rules! call_libc {
    ($name:ident($($argument:expr => $type:ty),*) -> $result:ty) => {{
        use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};
        type Function = unsafe extern "C" fn($($type),*) -> $result;
        // A `OnceLock` could call the futex override.
        static ADDRESS: AtomicPtr<libc::c_void> = AtomicPtr::new(std::ptr::null_mut());
        if ADDRESS.load(Relaxed).is_null() {
            let name = concat!(stringify!($name), "\0");
            ADDRESS.store(libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()), Relaxed);
        }
        std::mem::transmute::<*mut libc::c_void, Function>(ADDRESS.load(Relaxed))($($argument),*)
    }};
}

/// Defines functions of libc. A body runs if the thread is simulated and the optional condition holds.
macro_rules! overrides {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty
        $(where ($condition:expr))? $body:block)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            // SAFETY: The caller passes the pointers that the function's manual page requires.
            unsafe {
                let is_replaced = crate::kernel::is_simulated() $(&& $condition)?;
                if is_replaced $body else { call_libc!($name($($argument => $type),*) -> $result) }
            }
        }
    )*};
}

mod sockets;
mod threads;
pub(super) mod turn;

/// Returns the value, or sets `errno` and returns -1.
fn to_c<T: From<i8>>(result: SysResult<T>) -> T {
    result.unwrap_or_else(|errno| {
        // SAFETY: The location is valid for the calling thread.
        unsafe { *libc::__errno_location() = errno };
        T::from(-1)
    })
}
