// The search of the manual's site. It replaces the theme's web worker, which needs every word of a query to be in one section,
// and so finds nothing for most pasted error messages. This one ranks by BM25: a rare term counts more than a common one.
//
// The terms of "up --no-wait" are the words "up", "no" and "wait", the whole name "--no-wait", and the pairs "up no" and "no wait".

// The types of the messages between the theme and its worker. Check them when you raise a version in docs/requirements.txt.
const MESSAGE = { setup: 0, ready: 1, query: 2, result: 3 };
const RESULT_LIMIT = 30;
const PASSAGE_LENGTH = 100; // characters
const SATURATION = 1.2; // BM25's k1
const LENGTH_PENALTY = 0.5; // BM25's b
const WEIGHT = {
  name: 1.5,
  pair: 0.5,
  partOfName: 0.4,
  guess: 0.7,
  title: 0.4,
  label: 0.5,
  page: 0.6,
  passage: 0.5,
  furtherSection: 0.5,
};
// The guides come first, and the pages on the past and for contributors last.
const PAGE_WEIGHTS = [
  [/^(CHANGELOG|CONTRIBUTING|benchmarks\/|docs\/internals\/|docs\/index)/, 0.6],
  [/^docs\/guides\/troubleshooting/, 1.25],
  [/^docs\/guides\//, 1.1],
  [/^/, 1],
];
// These count only in a pair. "How" and "I" are rare in a manual, and would otherwise decide the rank.
const FILLERS = new Set("and are be can do does for from how i in is it me of on or to what when why with".split(" "));
const ARTICLES = new Set(["a", "an", "the", "my", "your"]);
// The manual keeps to one word for each thing. A query with a word on the left also finds the manual's, on the right.
const SYNONYMS = {
  "corrupt corruption": "damage",
  "stuck freeze frozen": "hang",
  "max maximum": "limit",
  "multiple multi": "several",
  "machine server vm computer": "host",
  "delete uninstall": "remove",
  "encrypt encryption ssl https": "tls",
  "auth authentication password": "token",
  homework: "assignment",
  duplicate: "twice",
  quorum: "majority",
  update: "upgrade",
  scale: "resize",
  "reset wipe scratch": "fresh",
  flag: "option",
  folder: "directory",
};
const MARKUP = /<[^>]*>|&#?\w+;/g;
const WORD = /[\p{L}\p{N}]+/gu;
const NAME = /-{0,2}[\p{L}\p{N}]+(?:[-_.][\p{L}\p{N}]+)*/gu;

/** Return what the forms of an English word share: "stop" for "stops", "stopped" and "stopping". */
function findStem(word) {
  return word
    .replace(/(..)ie[sd]$/, "$1y")
    .replace(/(..[^su])s$/, "$1")
    .replace(/(...)(ing|ed|ation)$/, "$1")
    .replace(/(...)e$/, "$1")
    .replace(/(..)([a-z])\2$/, "$1$2");
}

/** Return the terms of a piece of HTML, each with its place in it and with its weight in a query. */
function listTerms(html) {
  const text = html.replace(MARKUP, (markup) => " ".repeat(markup.length)).toLowerCase();
  const terms = [];
  let previous;
  for (const { 0: name, index: offset } of text.matchAll(NAME)) {
    const isWord = !/[-_.]/.test(name);
    if (ARTICLES.has(name)) continue;
    if (!isWord) terms.push({ key: name, weight: WEIGHT.name, start: offset, end: offset + name.length });
    for (const { 0: word, index } of name.matchAll(WORD)) {
      const start = offset + index;
      const term = { key: findStem(word), weight: isWord ? 1 : WEIGHT.partOfName, start, end: start + word.length };
      if (!FILLERS.has(word)) terms.push(term);
      if (previous) terms.push({ ...term, key: `${previous.key} ${term.key}`, weight: WEIGHT.pair, isPair: true });
      previous = term;
    }
  }
  return terms;
}

function listSynonyms(terms) {
  const keys = new Set(terms.map(({ key }) => key));
  return Object.entries(SYNONYMS)
    .filter(([words]) => words.split(" ").some((word) => keys.has(findStem(word))))
    .map(([, word]) => ({ key: findStem(word), weight: WEIGHT.guess }));
}

/** Counts the terms of some texts, and scores the texts for a query. */
class Index {
  counts = new Map(); // by term, and then by the id of a text
  lengths = new Map();
  totalLength = 0;

  add(id, terms) {
    this.lengths.set(id, (this.lengths.get(id) ?? 0) + terms.length);
    this.totalLength += terms.length;
    for (const { key } of terms) {
      const counts = this.counts.get(key) ?? new Map();
      this.counts.set(key, counts.set(id, (counts.get(id) ?? 0) + 1));
    }
  }

  score(id, query) {
    const relativeLength = (this.lengths.get(id) * this.lengths.size) / this.totalLength;
    const damping = SATURATION * (1 - LENGTH_PENALTY + LENGTH_PENALTY * relativeLength);
    let score = 0;
    for (const [key, weight] of query) {
      const count = this.counts.get(key)?.get(id);
      if (count) score += (weight * count) / (count + damping);
    }
    return score;
  }
}

/** Tell whether two words differ by one letter that is wrong, missing, or swapped with the next. */
function isTypo(typed, known) {
  const listShorterWords = (word) => [word, ...Array.from(word, (_, index) => word.slice(0, index) + word.slice(index + 1))];
  if (typed.length < 5 || typed[0] !== known[0] || Math.abs(typed.length - known.length) > 1) return false;
  return listShorterWords(typed).some((word) => listShorterWords(known).includes(word));
}

/** Return the score of the passage that has most of a query, such as one row of a long table, and the matches from there on. */
function findBestPassage(terms, query) {
  const matches = terms.filter(({ key }) => query.has(key));
  const scores = matches.map(({ start }) => {
    const following = matches.filter((match) => match.start >= start && match.start < start + PASSAGE_LENGTH);
    return [...new Set(following.map(({ key }) => key))].reduce((sum, key) => sum + query.get(key), 0);
  });
  const score = Math.max(0, ...scores);
  return { score, matches: matches.slice(scores.indexOf(score)) };
}

/** Score a label that make_site.py has given to a section. It counts in full only if it says no more than the query. */
function scoreLabel(terms, query) {
  const { score, matches } = findBestPassage(terms, query);
  return score === 0 ? 0 : score * Math.sqrt(matches.length / terms.length);
}

/** Return the theme's marks for a field. Its excerpt begins at the first mark. */
function markMatches(field, html, query) {
  const ranges = [];
  for (const { start, end } of findBestPassage(listTerms(html), query).matches) {
    if (start >= (ranges.at(-1)?.end ?? 0)) ranges.push({ start, end, value: end - start });
  }
  return { field, value: { highlight: { ranges } } };
}

class Manual {
  texts = new Index();
  titles = new Index();
  pages = new Index();

  constructor(items) {
    this.sections = items.map((item, id) => ({
      ...item,
      id,
      page: item.location.split("#")[0],
      terms: listTerms(`${item.title} ${item.text}`),
      labels: [item.title, ...item.labels].map(listTerms),
    }));
    for (const { id, page, title, terms, location } of this.sections) {
      const fileName = location === page ? page.replace(/.*\/|\.html$/g, "") : "";
      this.titles.add(id, listTerms(`${title} ${fileName}`));
      this.texts.add(id, terms);
      this.pages.add(page, terms);
    }
    const keys = [...this.texts.counts.keys()].filter((key) => !key.includes(" "));
    this.vocabulary = keys.sort((first, second) => this.countSections(second) - this.countSections(first));
  }

  countSections(key) {
    return this.texts.counts.get(key)?.size ?? 0;
  }

  /** Return the most common term that an unfinished or mistyped word may stand for. */
  guessTerm(typed) {
    return this.vocabulary.find((key) => key.startsWith(typed)) ?? this.vocabulary.find((key) => isTypo(typed, key));
  }

  /** Return the weight of each term of a query. */
  parseQuery(input) {
    const query = new Map();
    const terms = listTerms(input);
    for (const term of [...listSynonyms(terms), ...terms]) {
      const isGuess = !term.isPair && this.countSections(term.key) === 0;
      const key = isGuess ? this.guessTerm(term.key) : term.key;
      const count = this.countSections(key);
      if (count) query.set(key, term.weight * (isGuess ? WEIGHT.guess : 1) * Math.log(1 + this.sections.length / count));
    }
    return query;
  }

  scoreSection({ id, page, terms, labels }, query) {
    let score = this.texts.score(id, query) + WEIGHT.title * this.titles.score(id, query);
    if (score === 0) return 0;
    score += WEIGHT.page * this.pages.score(page, query);
    score += WEIGHT.passage * findBestPassage(terms, query).score;
    score += WEIGHT.label * Math.max(...labels.map((label) => scoreLabel(label, query)));
    const [, pageWeight] = PAGE_WEIGHTS.find(([pattern]) => pattern.test(page));
    return pageWeight * score;
  }

  /** Return the best sections. Each further one of a page counts less, so that the first results are of different pages. */
  search(input) {
    const query = this.parseQuery(input);
    const compareScores = (first, second) => second.score - first.score;
    const hits = this.sections.map((section) => ({ ...section, score: this.scoreSection(section, query) }));
    const factors = new Map();
    for (const hit of hits.sort(compareScores)) {
      const factor = factors.get(hit.page) ?? 1;
      hit.score *= factor;
      factors.set(hit.page, factor * WEIGHT.furtherSection);
    }
    return hits
      .filter(({ score }) => score > 0)
      .sort(compareScores)
      .slice(0, RESULT_LIMIT)
      .map(({ id, title, text }) => ({ id, matches: [markMatches("title", title, query), markMatches("text", text, query)] }));
  }
}

let manual;
self.onmessage = ({ data: { type, data } }) => {
  if (type === MESSAGE.setup) {
    manual = new Manual(data.items);
    self.postMessage({ type: MESSAGE.ready });
  } else if (type === MESSAGE.query) {
    const items = manual.search(data.input);
    self.postMessage({ type: MESSAGE.result, data: { items, pagination: { total: items.length } } });
  }
};
