// Lays vectors out in two dimensions, so that neighbours stay close.
//
// The first two principal components give the rough arrangement. Then, as in LargeVis and UMAP, each point is drawn towards its
// nearest neighbours and pushed away from random other points.

import { yieldToBrowser } from "./dom.js";

/** @typedef {[x: number, y: number]} Position */

/** Longer vectors are folded to this length with random signs, which roughly preserves their distances. */
const DIMENSIONS_MAX = 384;
const NEIGHBOURS = 8;
const POWER_ITERATIONS = 12;
const EPOCHS = 200;
const REPULSIONS_PER_ATTRACTION = 4;
/** The distance from the origin within which the points start. */
const START_RADIUS = 10;
/** How long the computation may hold up the page at a time. */
const SLICE_MS = 20;

/**
 * Reads the text of a vector, halfvec, sparsevec or bit value.
 * @param {string} text
 * @param {boolean} normalize
 */
function parse(text, normalize) {
  const vector = new Float64Array(DIMENSIONS_MAX);
  /** @param {number} value @param {number} index */
  function add(value, index) {
    const hash = Math.imul(index, 0x9e3779b1);
    vector[index % DIMENSIONS_MAX] += Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) < 0 ? -value : value;
  }
  if (text[0] === "[") JSON.parse(text).forEach(add);
  else if (text[0] === "{")
    for (const [, index, value] of text.matchAll(/(\d+):([^,}]+)/g)) add(Number(value), Number(index));
  else [...text].map(Number).forEach(add);
  return normalize ? unit(vector) : vector;
}

/** @param {Float64Array} a @param {Float64Array} b */
function dot(a, b) {
  let sum = 0;
  for (let i = 0; i < DIMENSIONS_MAX; i++) sum += a[i] * b[i];
  return sum;
}

/** @param {Float64Array} a @param {Float64Array} b */
function squaredDistance(a, b) {
  let sum = 0;
  for (let i = 0; i < DIMENSIONS_MAX; i++) {
    const difference = a[i] - b[i];
    sum += difference * difference;
  }
  return sum;
}

/** @param {Float64Array} target @param {number} factor @param {Float64Array} vector */
function addScaled(target, factor, vector) {
  for (let i = 0; i < DIMENSIONS_MAX; i++) target[i] += factor * vector[i];
}

/** @param {Float64Array} vector */
function unit(vector) {
  const length = Math.sqrt(dot(vector, vector)) || 1;
  return vector.map((value) => value / length);
}

/** @typedef {{index: number, distance: number}[]} Nearest In ascending order of distance. */

/** @param {Nearest} nearest @param {number} index @param {number} distance */
function offer(nearest, index, distance) {
  if (nearest.length === NEIGHBOURS) {
    if (distance >= nearest[NEIGHBOURS - 1].distance) return;
    nearest.pop();
  }
  nearest.splice(nearest.findLastIndex((it) => it.distance <= distance) + 1, 0, { index, distance });
}

/** @param {Float64Array[]} vectors @param {() => Promise<void>} pause @returns {Promise<Position[]>} */
async function principalComponents(vectors, pause) {
  const mean = new Float64Array(DIMENSIONS_MAX);
  for (const vector of vectors) addScaled(mean, 1 / vectors.length, vector);
  /** @param {Float64Array} axis */
  function along(axis) {
    const centre = dot(mean, axis);
    return vectors.map((vector) => dot(vector, axis) - centre);
  }
  /** @type {Float64Array[]} */
  const axes = [];
  while (axes.length < 2) {
    let axis = mean.map(() => Math.random() - 0.5);
    for (let round = 0; round < POWER_ITERATIONS; round++) {
      const next = new Float64Array(DIMENSIONS_MAX);
      along(axis).forEach((weight, i) => addScaled(next, weight, vectors[i]));
      for (const earlier of axes) addScaled(next, -dot(next, earlier), earlier);
      axis = unit(next);
      await pause();
    }
    axes.push(axis);
  }
  const [xs, ys] = axes.map(along);
  const scale = START_RADIUS / (Math.max(...xs.map(Math.abs)) || 1);
  // The jitter separates equal vectors, between which no force has a direction.
  return xs.map((x, i) => [x * scale + Math.random() / 100, ys[i] * scale + Math.random() / 100]);
}

/**
 * One epoch of gradient descent, with 1 / (1 + d²) as the likelihood that two points at distance d are neighbours.
 * @param {Position[]} positions
 * @param {Nearest[]} graph
 * @param {number} rate
 */
function relax(positions, graph, rate) {
  positions.forEach((point, i) => {
    graph[i].forEach(({ index }, rank) => {
      // Nearer neighbours pull more often.
      if (Math.random() * (rank + 2) > 2) return;
      pull(point, positions[index], rate);
      for (let n = 0; n < REPULSIONS_PER_ATTRACTION; n++)
        push(point, positions[Math.floor(Math.random() * positions.length)], rate);
    });
  });
}

/** @param {Position} a @param {Position} b @param {number} rate */
function pull(a, b, rate) {
  const dx = a[0] - b[0];
  const dy = a[1] - b[1];
  const force = rate / (1 + dx * dx + dy * dy);
  a[0] -= force * dx;
  a[1] -= force * dy;
  b[0] += force * dx;
  b[1] += force * dy;
}

/** @param {Position} point @param {Position} from @param {number} rate */
function push(point, from, rate) {
  const dx = point[0] - from[0];
  const dy = point[1] - from[1];
  const squared = dx * dx + dy * dy;
  const force = (2 * rate) / ((0.02 + squared) * (1 + squared));
  point[0] += force * dx;
  point[1] += force * dy;
}

/**
 * Computes the positions of a sample.
 * @param {AbortSignal} signal
 * @param {string[]} texts
 * @param {boolean} normalize Whether only the directions of the vectors matter.
 */
export async function project(signal, texts, normalize) {
  let resumedAt = performance.now();
  async function pause() {
    if (performance.now() - resumedAt < SLICE_MS) return;
    await yieldToBrowser();
    signal.throwIfAborted();
    resumedAt = performance.now();
  }
  /** @type {Float64Array[]} */
  const vectors = [];
  /** @type {Nearest[]} */
  const graph = texts.map(() => []);
  for (const [i, text] of texts.entries()) {
    const vector = parse(text, normalize);
    vectors.forEach((other, j) => {
      const distance = squaredDistance(vector, other);
      offer(graph[i], j, distance);
      offer(graph[j], i, distance);
    });
    vectors.push(vector);
    await pause();
  }
  const positions = await principalComponents(vectors, pause);
  for (let epoch = 0; epoch < EPOCHS; epoch++) {
    relax(positions, graph, 1 - epoch / EPOCHS);
    await pause();
  }

  /**
   * The position of any vector. One outside the sample lies beside the most similar point, towards the second most similar.
   * @param {string} text
   * @returns {Position}
   */
  function locate(text) {
    const vector = parse(text, normalize);
    /** @type {Nearest} */
    const nearest = [];
    vectors.forEach((other, i) => offer(nearest, i, squaredDistance(vector, other)));
    const [x, y] = positions[nearest[0].index];
    const [nextX, nextY] = positions[(nearest[1] ?? nearest[0]).index];
    const step = nearest[0].distance ? 0.4 / Math.max(1, Math.hypot(nextX - x, nextY - y)) : 0;
    return [x + step * (nextX - x), y + step * (nextY - y)];
  }
  return { positions, locate };
}
