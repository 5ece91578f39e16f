// Labels the gaps of a trace. Nodes record messages and disk waits, but not the time for which they compute.

const GAP_US_MIN = 1000;
const GAP_SHARE_MIN = 0.1; // Of the whole request. Shorter gaps would only clutter the diagram.

/** Returns the steps, with one more wherever a node held the request for long and awaited no answer. */
export function withWork(steps, operation, totalUs) {
  const leastUs = Math.max(GAP_US_MIN, GAP_SHARE_MIN * totalUs);
  const busyUntil = new Map(); // By node, when its latest step ended.
  const awaited = new Map(); // By node, the peers whose answers it has yet to get.
  return steps.flatMap((step) => {
    const { from, to, sent_us: sentUs, received_us: receivedUs } = step;
    const sinceUs = busyUntil.get(from);
    const isGap = sentUs != null && sentUs - sinceUs >= leastUs && !awaited.get(from)?.size;
    const note = (node, us) => us != null && busyUntil.set(node, Math.max(us, busyUntil.get(node) ?? us));
    note(from, sentUs);
    note(to, receivedUs);
    const isAnswer = awaited.get(to)?.delete(from);
    if (!isAnswer && from !== to) awaited.set(from, (awaited.get(from) ?? new Set()).add(to));
    const work = { from, to: from, kind: "local", label: `Work on ${operation}`, sent_us: sinceUs, received_us: sentUs };
    return isGap ? [work, step] : [step];
  });
}
