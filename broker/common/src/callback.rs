//! Completion callbacks that are guaranteed to run.

use std::marker::PhantomData;

/// Returns a callback that always calls `done`: with `None` if it is dropped without being called, for example in a
/// panic. The waiting task would otherwise hang forever.
pub fn always_called<T>(done: impl FnOnce(Option<T>) + Send) -> impl FnOnce(T) + Send {
    let guard = CallbackGuard { done: Some(done), _value: PhantomData };
    move |value| guard.call(value)
}

struct CallbackGuard<T, F: FnOnce(Option<T>)> {
    done: Option<F>,
    _value: PhantomData<fn(T)>,
}

impl<T, F: FnOnce(Option<T>)> CallbackGuard<T, F> {
    fn call(mut self, value: T) {
        if let Some(done) = self.done.take() {
            done(Some(value));
        }
    }
}

impl<T, F: FnOnce(Option<T>)> Drop for CallbackGuard<T, F> {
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
    fn callback_runs_exactly_once() {
        let (sender, results) = mpsc::channel();
        let callback = || {
            let sender = sender.clone();
            always_called(move |value| sender.send(value).unwrap())
        };
        callback()(7);
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [Some(7)]);
        drop(callback());
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [None]);
    }
}
