// Periodic refresh. Polling stops while the tab is hidden.

/**
 * @param {number} milliseconds
 * @returns {Promise<void>}
 */
export const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/**
 * Resolves as soon as the tab is visible.
 * @returns {Promise<void>}
 */
export const whenVisible = () =>
  new Promise((resolve) => {
    const check = () => {
      if (document.hidden) return;
      document.removeEventListener("visibilitychange", check);
      resolve();
    };
    document.addEventListener("visibilitychange", check);
    check();
  });

// The delay is at least this multiple of the duration of the last refresh, which limits the load on a large cluster.
const DELAY_FACTOR = 20;
// A refresh is also slow during an outage, when the data must stay current.
const EXTENDED_DELAY_MAX_MS = 8000;

/**
 * Runs and awaits `refresh` once, then repeats it in the background until `signal` is aborted or `refresh` throws.
 * @param {number} intervalMs
 * @param {AbortSignal} signal
 * @param {(error: Failure) => void} onError
 * @param {() => Promise<void>} refresh
 */
export async function poll(intervalMs, signal, onError, refresh) {
  const refreshAndGetDelay = async () => {
    const start = performance.now();
    await refresh();
    return Math.max(intervalMs, Math.min(EXTENDED_DELAY_MAX_MS, DELAY_FACTOR * (performance.now() - start)));
  };
  /** @param {number} delayMs */
  const repeat = async (delayMs) => {
    for (;;) {
      await sleep(delayMs);
      await whenVisible();
      if (signal.aborted) return;
      delayMs = await refreshAndGetDelay();
    }
  };
  repeat(await refreshAndGetDelay()).catch(onError);
}
