//! The global allocator on Linux: mimalloc.
//!
//! The `mimalloc` crate sends every allocation through the functions for aligned blocks. Those pad most blocks whose
//! size is not a power of two, and take about 4 % of the instructions of a request (`./test instructions`).
//!
//! The crate that declares the global allocator also compiles its entry points, and the release profile does not optimize
//! the crate of the binary.

#![cfg(target_os = "linux")]
#![expect(unsafe_code, reason = "an allocator cannot be written in safe Rust")]

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc, mi_realloc_aligned, mi_zalloc_aligned,
};

/// The alignment of every block of mimalloc, in bytes.
const WORD: usize = size_of::<usize>();

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

struct Allocator;

// SAFETY: mimalloc is thread-safe and does not unwind. It returns null, or a block of at least the requested size that
// has the requested alignment or that of a word.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The alignment of a layout is a power of two.
        unsafe {
            match layout.align() {
                ..=WORD => mi_malloc(layout.size()).cast(),
                align => mi_malloc_aligned(layout.size(), align).cast(),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The alignment of a layout is a power of two.
        unsafe { mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _layout: Layout) {
        // SAFETY: The caller guarantees that the block is from this allocator.
        unsafe { mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller guarantees that the block is from this allocator and has this layout.
        unsafe {
            match layout.align() {
                ..=WORD => mi_realloc(block.cast(), size).cast(),
                align => mi_realloc_aligned(block.cast(), size, align).cast(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_keep_their_alignment_and_content_when_they_grow() {
        for align in (0..13).map(|shift| 1 << shift) {
            for size in 1..300 {
                let layout = |size| Layout::from_size_align(size, align).unwrap();
                // SAFETY: No size is zero, and each block is used with its own layout.
                unsafe {
                    for block in [(); 3].map(|()| Allocator.alloc(layout(size))) {
                        assert!(!block.is_null() && block.addr().is_multiple_of(align));
                        block.write(7);
                        let grown = Allocator.realloc(block, layout(size), 3 * size);
                        assert!(!grown.is_null() && grown.addr().is_multiple_of(align));
                        assert_eq!(grown.read(), 7);
                        Allocator.dealloc(grown, layout(3 * size));
                    }
                }
            }
        }
    }
}
