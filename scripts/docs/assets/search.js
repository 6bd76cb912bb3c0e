// Ranks the entries of search_entries.py for a query, which can be a question, a name or a pasted error message.

const STOP_WORDS = new Set('a an and are be can do does for how i in is it my of on or the to what when why with'.split(' '));
const FIELD_BOOSTS = { title: 1.5, heading: 2, key: 1.5 };
/** Users look for current behavior more often than for history or implementation. */
const BACKGROUND_PAGES = /^(CHANGELOG|CONTRIBUTING|ARCHITECTURE|docs\/internals\/)/;
const BACKGROUND_FACTOR = 0.4;
/** Rows are short, which the ranking favors, but a section explains more. */
const ROW_FACTOR = 0.6;
/** For an entry that contains the query literally, and again if the query is its heading, its first cell or in its page's title. */
const LITERAL_FACTOR = 3;
const MAX_RESULTS = 30;
const MAX_RESULTS_PER_PAGE = 3;

/** Splits at punctuation, including that inside names such as `retention.maxDiskUsagePercent` and `vt_spans_total`. */
const splitWords = (text) => text.match(/[\p{L}\p{N}]+/gu) ?? [];

/** Removes common English endings, so that "deleting" finds "delete". */
function stem(word) {
  return word
    .toLowerCase()
    .replace(/(?<=..)ie[sd]$/, 'y')
    .replace(/(?<=..[^s])s$/, '')
    .replace(/(?<=...)(ing|ed|e)$/, '');
}

function queryTerm(word) {
  return STOP_WORDS.has(word.toLowerCase()) ? null : stem(word);
}

/** A name in camel case is also found by each of its words. */
function indexTerms(word) {
  const parts = word.split(/(?<=\p{Ll})(?=\p{Lu})/u);
  return (parts.length > 1 ? [word, ...parts] : parts).map(queryTerm).filter(Boolean);
}

const isRow = (entry) => entry.anchor.startsWith('row-');
const isIntroduction = (entry) => !entry.heading && !isRow(entry);
const normalized = (text) => splitWords(text).join(' ').toLowerCase();

/** Keeps the first few results of each page, and omits the rows of a section that is itself an earlier result. */
function withoutRepetition(ranked) {
  const keptByPage = new Map();
  return ranked.filter((result) => {
    const kept = keptByPage.get(result.url) ?? [];
    const isCovered = isRow(result) && kept.some((earlier) => !isRow(earlier) && earlier.heading === result.heading);
    if (isCovered || kept.length === MAX_RESULTS_PER_PAGE) return false;
    keptByPage.set(result.url, [...kept, result]);
    return true;
  });
}

class SearchIndex {
  constructor(entries) {
    this.entries = entries;
    this.index = new MiniSearch({
      fields: ['title', 'heading', 'key', 'text'],
      tokenize: splitWords,
      processTerm: indexTerms,
      searchOptions: {
        processTerm: queryTerm,
        boost: FIELD_BOOSTS,
        // The last word may be incomplete.
        prefix: (term, index, terms) => index === terms.length - 1 && term.length > 2,
      },
    });
    // The title is also the heading of a page's introduction, which then comes first for a query that names the page.
    this.index.addAll(entries.map((entry, id) => ({ ...entry, id, heading: isIntroduction(entry) ? entry.title : entry.heading })));
    this.literals = entries.map((entry) => ({
      name: normalized(entry.key || entry.heading || entry.title),
      text: normalized(entry.text),
    }));
  }

  /** Returns the best entries, each with the stems that matched as `terms`. */
  search(query) {
    let matches = this.index.search(query);
    // Spelling is corrected only as a last resort, because many names differ in a few letters.
    if (matches.length === 0) matches = this.index.search(query, { fuzzy: 0.2 });
    const phrase = normalized(query);
    const ranked = matches.map(({ id, score, terms }) => ({ ...this.entries[id], terms, score: score * this.factor(id, phrase) }));
    ranked.sort((a, b) => b.score - a.score);
    return withoutRepetition(ranked).slice(0, MAX_RESULTS);
  }

  factor(id, phrase) {
    const entry = this.entries[id];
    const { name, text } = this.literals[id];
    let factor = 1;
    if (BACKGROUND_PAGES.test(entry.url)) factor *= BACKGROUND_FACTOR;
    if (isRow(entry)) factor *= ROW_FACTOR;
    if (name.includes(phrase) || text.includes(phrase)) factor *= LITERAL_FACTOR;
    if (name === phrase || (isIntroduction(entry) && name.includes(phrase))) factor *= LITERAL_FACTOR;
    return factor;
  }
}
