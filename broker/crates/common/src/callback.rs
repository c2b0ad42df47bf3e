//! Completion callbacks that are guaranteed to run.

use std::marker::PhantomData;

/// Returns a callback that always calls `done`: with `None` if it is dropped without being called, for example in a
/// panic. The waiting task would otherwise hang forever.
pub fn surely_called<T>(done: impl FnOnce(Option<T>) + Send) -> impl FnOnce(T) + Send {
    let uncalled = Uncalled { done: Some(done), _told: PhantomData };
    move |told| uncalled.call(told)
}

struct Uncalled<T, F: FnOnce(Option<T>)> {
    done: Option<F>,
    _told: PhantomData<fn(T)>,
}

impl<T, F: FnOnce(Option<T>)> Uncalled<T, F> {
    fn call(mut self, told: T) {
        if let Some(done) = self.done.take() {
            done(Some(told));
        }
    }
}

impl<T, F: FnOnce(Option<T>)> Drop for Uncalled<T, F> {
    fn drop(&mut self) {
        if let Some(done) = self.done.take() {
            done(None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn the_answer_comes_once_whatever_happens() {
        let (sender, answers) = mpsc::channel();
        let callback = || {
            let sender = sender.clone();
            surely_called(move |told| sender.send(told).unwrap())
        };
        callback()(7);
        assert_eq!(answers.try_iter().collect::<Vec<_>>(), [Some(7)]);
        drop(callback());
        assert_eq!(answers.try_iter().collect::<Vec<_>>(), [None]);
    }
}
