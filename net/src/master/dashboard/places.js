// Whether one collection is loaded, and who serves each of its segments.

import { Code, call, callAdded, nullFor } from "./api.js";
import { conditions } from "./definition.js";
import { badge, count, facts, gauge, h, lines, number, word } from "./dom.js";
/** @import { Channels } from "./channels.js" */
/** @import { Selector } from "./definition.js" */
/** @import { Tone } from "./dom.js" */
/** @import { QueryNodes } from "./query-nodes.js" */
/** @import { Segment } from "./segments.js" */

/**
 * @typedef {{rows: string, stored_rows: string, flushed: string, served: string, under_replicated: string,
 *   loaded_replicas: string, colocated: string}} Statistics
 * @typedef {{collection: {id: string}, statistics: Statistics, replicas: number, tenant: string, required: Selector[],
 *   spread: string}} Description
 * @typedef {{node: string, state: string}} Copy
 */

/** Routes are read whole, and then followed. Of a collection with more flushed segments, only those on the page are asked for. */
const FOLLOWED_SEGMENTS = 10_000;
/** The most pages of routes in one refresh. */
const ROUTE_PAGES = 20;
const SERVING = ["loaded", "leaving"];
/** @type {Record<string, Tone | undefined>} */
const TONES = { loading: "busy", overdue: "warn", away: "warn", failed: "bad" };

/** @param {Copy} copy */
const serves = (copy) => SERVING.includes(word(copy.state));

/** The replicas of the flushed ones among these segments. @param {Segment[]} segments */
async function copiesOf(segments) {
  /** @type {Map<string, Copy[]>} */
  const copies = new Map();
  // One at a time, so that the browser has a connection left for the overview.
  for (const { id } of segments.filter((segment) => word(segment.state) === "flushed")) {
    copies.set(id, (await call("/v2/segments/get", { id }).catch(nullFor(Code.NOT_FOUND)))?.copies ?? []);
  }
  return copies;
}

/** What is known of the segments of one loaded collection. */
class Routes {
  /** The query nodes of each segment that is in the routes. @type {Map<string, string[]>} */
  nodes = new Map();
  /** The segments that their writers answer for. @type {Set<string>} */
  held = new Set();
  /** @type {(segment: string) => boolean} */
  knows = () => false;
  /** @type {object | undefined} */
  #position;

  /** Reads what has changed. Returns false if the routes cannot be followed from here. @param {string} collection */
  async follow(collection) {
    for (let page = 0; page < ROUTE_PAGES; page++) {
      // The position is of a lost state, the collection was just released, or too many of its segments are not flushed.
      const refused = nullFor(Code.INVALID, Code.PRECONDITION, Code.EXHAUSTED);
      const reply = await call("/v2/routes/get", { collection, after: this.#position }).catch(refused);
      if (!reply) return false;

      if (reply.reset) {
        this.nodes.clear();
        this.knows = () => false;
      }
      for (const { segment, nodes, ended } of reply.routes) {
        if (ended) this.nodes.delete(segment);
        else this.nodes.set(segment, nodes);
      }
      this.#position = reply.position;

      if (reply.complete) {
        this.held = new Set(reply.channels.flatMap((/** @type {{segments: string[]}} */ channel) => channel.segments));
        this.knows = () => true;
      }
      if (!reply.more) break;
    }
    return true;
  }

  /**
   * The routes of just these segments. They do not say which flushed ones a writer still holds.
   * @param {Segment[]} segments @param {Map<string, Copy[]>} replicas
   */
  static of(segments, replicas) {
    const routes = new Routes();
    const asked = new Set(segments.map(({ id }) => id));
    routes.knows = (segment) => asked.has(segment);

    for (const [id, copies] of replicas) {
      const serving = copies.filter(serves).map((copy) => copy.node);
      if (serving.length > 0) routes.nodes.set(id, serving);
    }
    return routes;
  }
}

export class Places {
  /** @type {Description | null} */
  #description = null;
  #routes = new Routes();
  /** Of the segments on the page that may have too few loaded replicas. @type {Map<string, Copy[]>} */
  #copies = new Map();
  /** @type {Map<number, string>} */
  #owners = new Map();
  #channels;
  #nodes;

  /** Both are loaded before this. @param {Channels} channels @param {QueryNodes} nodes */
  constructor(channels, nodes) {
    this.#channels = channels;
    this.#nodes = nodes;
  }

  /** @param {string} name of the collection @param {Segment[]} shown its segments that are on the page */
  async load(name, shown) {
    /** @type {Description | null} */
    const description = await callAdded("/v2/collections/describe", { name });
    if (!description?.replicas || description.collection.id !== this.#description?.collection.id) this.#routes = new Routes();
    this.#description = description;
    this.#owners = this.#channels.owners();
    if (!description?.replicas) return this.#copies.clear();

    const isFollowed = Number(description.statistics.flushed) <= FOLLOWED_SEGMENTS && await this.#routes.follow(name);
    const isShort = (/** @type {Segment} */ { id }) => (this.#routes.nodes.get(id)?.length ?? 0) < description.replicas;
    this.#copies = await copiesOf(isFollowed ? shown.filter(isShort) : shown);
    if (!isFollowed) this.#routes = Routes.of(shown, this.#copies);
  }

  /** @param {string} node */
  #nameOf(node) {
    return this.#nodes.nameOf(node, this.#description?.spread);
  }

  /** Who serves a segment; with a tone if that needs attention. @param {Segment} segment @returns {{text: string, tone?: Tone}} */
  servers({ id, state, channel }) {
    if (!this.#routes.knows(id)) return { text: "" };
    const nodes = this.#routes.nodes.get(id);
    if (nodes?.length) return { text: nodes.map((node) => this.#nameOf(node)).join(", ") };
    if (nodes) return { text: "nobody", tone: "bad" };
    if (word(state) === "flushed" && !this.#routes.held.has(id)) return { text: "no query node yet", tone: "warn" };

    const owner = this.#owners.get(channel);
    return owner ? { text: `writer ${owner}` } : { text: "no owner", tone: "warn" };
  }

  /** @param {Segment} segment */
  cell(segment) {
    const { text, tone } = this.servers(segment);
    return tone ? badge(tone, text) : text;
  }

  /** The replicas that serve no reads, each with its state. @param {Segment} segment */
  others({ id }) {
    const copies = (this.#copies.get(id) ?? []).filter((copy) => !serves(copy));
    return lines(copies.map(({ node, state }) => h("span", {}, badge(TONES[word(state)] ?? "quiet", word(state)), " ", this.#nameOf(node))));
  }

  /** Replicas that are being moved count once. @param {Description} description */
  #replicas({ replicas, statistics: { flushed, served, under_replicated, loaded_replicas } }) {
    const wanted = Number(flushed) * replicas;
    const loaded = Math.min(Number(loaded_replicas), Number(served) * replicas - Number(under_replicated));
    return gauge(loaded / wanted, `${number(loaded)} of ${number(wanted)}`, loaded < wanted ? "warn" : "good");
  }

  draw() {
    if (!this.#description) return null;
    const { replicas, tenant, required, spread, statistics } = this.#description;
    const { rows, stored_rows, flushed, served, under_replicated, colocated } = statistics;
    const share = Number(served) / Number(flushed);

    return facts({
      Loaded: replicas ? `yes, with ${count(replicas, "replica")}` : "no",
      Tenant: tenant,
      Constraints: conditions(required),
      "Spread by": spread,
      "On query nodes": replicas > 0 && gauge(share, `${number(served)} of ${count(flushed, "flushed segment")}`, share < 1 ? "warn" : "good"),
      "Loaded replicas": replicas > 1 && this.#nodes.countsReplicas && this.#replicas(this.#description),
      "Too few replicas": under_replicated !== "0" && badge("warn", count(under_replicated, "segment")),
      "In one failure domain": colocated !== "0" && badge("warn", count(colocated, "segment")),
      Rows: number(rows),
      "Stored rows": number(stored_rows),
    });
  }
}
