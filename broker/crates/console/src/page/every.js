// Doing something again and again while somebody looks: a hidden tab asks for nothing.

export const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** Waits until somebody can see this page. */
export const visible = () => new Promise((resolve) => {
  const look = () => {
    if (document.hidden) return;
    document.removeEventListener("visibilitychange", look);
    resolve();
  };
  document.addEventListener("visibilitychange", look);
  look();
});

// What takes long is done less often: looking at a large cluster must not become work for it.
const SHARE = 20;

/** The first time is awaited, the others follow until `signal` ends them. */
export async function every(pause, signal, failed, work) {
  const timed = async () => {
    const begun = performance.now();
    await work();
    return Math.max(pause, SHARE * (performance.now() - begun));
  };
  const goOn = async (wait) => {
    for (;;) {
      await sleep(wait);
      await visible();
      if (signal.aborted) return;
      wait = await timed();
    }
  };
  goOn(await timed()).catch(failed);
}
