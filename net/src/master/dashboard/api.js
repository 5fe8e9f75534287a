// Calls to the master that served the page. 64-bit numbers arrive as strings, and bytes in base64.

export const TOKEN = "quorate-token";
const PATIENCE_MS = 30_000;
/** The most items on a page of a list, and the most requests in a batch. */
export const PAGE_ITEMS = 1000;
export const BATCH_REQUESTS = 256;
/** gRPC's codes, and one for no answer at all. */
export const Code = {
  NO_ANSWER: -1, UNKNOWN: 2, INVALID: 3, DEADLINE: 4, NOT_FOUND: 5, DENIED: 7, EXHAUSTED: 8, PRECONDITION: 9, UNAVAILABLE: 14, UNAUTHENTICATED: 16,
};

export class Failure extends Error {
  /** @param {number} code @param {string} message */
  constructor(code, message) {
    super(message.replace(/^etcdserver: /, ""));
    this.code = code;
  }

  /** Anything but a failed call is a bug of the page, and goes to the console too. @param {unknown} error */
  static of(error) {
    if (error instanceof Failure) return error;
    console.error(error);
    return new Failure(Code.UNKNOWN, String(error));
  }

  /** Whether a change may have been made nevertheless. */
  get uncertain() {
    return [Code.NO_ANSWER, Code.DEADLINE, Code.UNAVAILABLE].includes(this.code);
  }

  get title() {
    if (this.code === Code.DENIED || this.code === Code.UNAUTHENTICATED) return "Permission denied.";
    if (this.code === Code.NOT_FOUND) return "Not found.";
    if (this.code === Code.EXHAUSTED) return "Limit exceeded.";
    return this.uncertain ? "Unavailable." : "Request rejected.";
  }
}

/** @returns {never} */
function noAnswer() {
  throw new Failure(Code.NO_ANSWER, `${location.host} is not responding.`);
}

/** Resolves when the tab can be seen: a hidden one asks nothing. */
async function visible() {
  while (document.hidden) await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
}

/** @param {string} path @param {object} request @param {AbortSignal | number} end a signal, or a timeout in milliseconds */
async function post(path, request, end) {
  await visible();
  const token = sessionStorage.getItem(TOKEN);
  const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
  const signal = typeof end === "number" ? AbortSignal.timeout(end) : end;
  // An array is a stream of requests.
  const requests = [request].flat().map((one) => JSON.stringify(one));
  // Relative to the page, which a proxy may serve below a path.
  const response = await fetch(`.${path}`, { method: "POST", headers, body: requests.join("\n"), signal }).catch(noAnswer);
  if (response.ok) return response;
  // A proxy in between may answer with anything.
  const body = await response.json().catch(() => null);
  const refusal = body?.error?.message ? body.error : body;
  const code = refusal?.code ?? (response.status >= 500 ? Code.UNAVAILABLE : Code.UNKNOWN);
  throw new Failure(code, refusal?.message ?? `HTTP status ${response.status}`);
}

/** @param {string} path @param {object} request @returns {Promise<any>} */
export async function call(path, request = {}) {
  return (await post(path, request, PATIENCE_MS)).json().catch(noAnswer);
}

/** Catches the failures with these codes, and gives null for them. @param {number[]} codes */
export const nullFor = (...codes) => (/** @type {unknown} */ error) => {
  if (error instanceof Failure && codes.includes(error.code)) return null;
  throw error;
};

/** A read that an older leader refuses; null then. @param {string} path @param {object} request @returns {Promise<any>} */
export const callAdded = (path, request = {}) => call(path, request).catch(nullFor(Code.INVALID));

/**
 * The messages of a stream. With a signal it may stay open for ever.
 * @param {string} path @param {object} request @param {AbortSignal} [signal] @returns {AsyncGenerator<any, void>}
 */
export async function* stream(path, request, signal) {
  const response = await post(path, request, signal ?? PATIENCE_MS);
  const reader = (response.body ?? noAnswer()).pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ; ) {
    const { done, value } = await reader.read().catch(noAnswer);
    const lines = (rest + (value ?? "\n")).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines.filter(Boolean)) {
      const { result, error } = JSON.parse(line);
      if (error) throw new Failure(error.code, error.message);
      yield result;
    }
    if (done) return;
  }
}

/**
 * Several reads in one call.
 * @param {object[]} reads ClientRequests @returns {Promise<any[]>} their ClientReplies in the same order; null for what is not found
 */
export async function readMany(reads) {
  if (reads.length === 0) return [];
  const requests = reads.map((request, index) => ({ number: String(index + 1), request }));
  const replies = new Map();
  for await (const batch of stream("/v1/requests/exchange", { requests })) {
    for (const { number, reply } of batch.replies ?? []) replies.set(number, reply);
  }
  return requests.map(({ number }) => {
    const reply = replies.get(number) ?? noAnswer();
    if (!reply.refusal) return reply;
    const code = Object.entries(Code).find(([name]) => reply.refusal.code === `REFUSAL_CODE_${name}`)?.[1] ?? Code.UNKNOWN;
    if (code === Code.NOT_FOUND) return null;
    throw new Failure(code, reply.refusal.message);
  });
}

/** @param {string} base64 */
export const bytesOf = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
