//! Runs one IVFFlat search: scans the codes of the lists with the nearest centres, and reranks the promising rows by their full
//! vectors. It continues with further lists until it has enough rows.

use super::candidates::{Candidate, Candidates, may_be_within};
use super::codes::{Between, PreparedQuery};
use super::cold::Breadth;
use super::format::Head;
use super::owners::ListOwners;
use super::source::{ListSource, WantedList, WantedVector};
use super::training::space;
use crate::rowset::positions;
use crate::{Metric, RowSet, SearchOutcome, Strategy, TopK, distance};
use quiver_base::Result;

/// The usual bound of the rows that are reranked, for each wanted row and in addition.
const CANDIDATES_PER_K: usize = 8;
const CANDIDATES_MORE: usize = 256;
/// A search in a remote store doubles the rows of its lists at most this often, while the farther lists still yield candidates.
const WIDENINGS_MAX: usize = 2;
/// It does the same while the centre of the next list is nearer than the k-th candidate, by this share of its lag behind the
/// nearest centre. The rows of a tight list are about as near as its centre, and may all be results although the centres of many
/// wide lists come first.
const NEAR_CENTRE_MARGIN: f32 = 0.5;
/// Towards the rows that such a search reads, a list counts as at most this many lists of average size. Vectors of different
/// lengths gather in a few huge lists around the origin, and the nearest rows are spread over all of those.
const COUNTED_LISTS_MAX: f64 = 4.0;
/// How many times as many rows as are wanted the lists of a filtered search are expected to hold.
const SPARE: f64 = 2.0;
/// The lists of any search hold at least this many times the wanted rows. The last of k rows from hardly more than k is a distant
/// one, and the next page would have to skip all nearer rows in other lists.
const ROWS_PER_K_MIN: f64 = 4.0;
/// If the nearest lists hold less than this share of the allowed rows that were expected, those rows lie elsewhere, and more
/// lists are read.
const FOUND_SHARE_MIN: f64 = 0.8;
/// The chance that an allowed row is among the nearest falls with this power of the allowed rows in nearer lists, as measured on
/// WordNet.
const RANK_EXPONENT: f64 = 1.5;

/// Returns the k nearest of the allowed rows, or `None` if all of them have to be compared instead.
pub(super) fn search(
    head: &Head,
    source: &dyn ListSource,
    query: &[f32],
    k: usize,
    probes: usize,
    allowed: Option<&RowSet>,
) -> Result<Option<SearchOutcome>> {
    let header = &head.header;
    if !can_answer(head, query, k) {
        return Ok(None);
    }
    let survivors = allowed.map_or(header.linked, |allowed| allowed.len().min(header.linked)) as usize;
    let lists = header.lists as usize;
    let probed = header.linked as usize * probes.min(lists) / lists;
    if survivors <= source.exact_max(probed).max(k) || probes >= lists {
        return Ok(None);
    }
    let mut search = Search::new(head, source, query, k, allowed);
    let order = search.nearest_lists();
    let (mut at, mut count) = (0, enough(head, &order, probes.max(1), k, survivors));
    while at < lists && search.top.len() < k {
        let end = lists.min(at + count);
        let mut candidates = Candidates::new(k);
        search.look_through(&order[at..end], &mut candidates)?;
        search.rerank(&candidates.best())?;
        (at, count) = (end, 2 * count);
    }
    // The result may be short because some allowed rows are in no list or are NULL. Only a scan can tell which.
    Ok((search.top.len() == k).then(|| search.outcome()))
}

/// As [`search`], but the lists are chosen by the allowed rows that they hold, and vectors are read only at the end. The search
/// reads more lists than `breadth` says if it is likely to be missing results.
pub(super) fn search_share(
    head: &Head,
    source: &dyn ListSource,
    query: &[f32],
    k: usize,
    breadth: Breadth,
    allowed: Option<&RowSet>,
    owners: Option<&ListOwners>,
) -> Result<Option<SearchOutcome>> {
    let linked = head.header.linked;
    let survivors = allowed.map_or(linked, |allowed| allowed.len().min(linked));
    if !can_answer(head, query, k) || head.coder.is_none() || survivors as usize <= breadth.reranked {
        return Ok(None);
    }
    let (mut search, mut candidates) = (Search::new(head, source, query, k, allowed), Candidates::new(k));
    let nearest = search.nearest_lists();
    let first = nearest[0];
    let (order, enough) = match owners.zip(allowed) {
        Some((owners, allowed)) => (by_yield(head, &nearest, &owners.counts(allowed), k), k as f64),
        None => (nearest, (breadth.share * f64::from(survivors) * FOUND_SHARE_MIN).max(k as f64)),
    };
    let mut order = order.into_iter().peekable();
    let (mut rows_wanted, mut rows_read, mut compared) = (breadth.share * f64::from(linked), 0.0, 0);
    let (mut rows_before, mut widenings) = (vec![0.0; head.header.lists as usize], 0);
    let counted_max = COUNTED_LISTS_MAX * f64::from(linked) / f64::from(head.header.lists);
    while order.peek().is_some() {
        let mut lists = Vec::new();
        while let Some(list) = order.next_if(|_| rows_read <= rows_wanted) {
            rows_before[list as usize] = rows_read;
            rows_read += f64::from(head.list_len(list)).min(counted_max);
            lists.push(list);
        }
        // Neighbours in the file are fetched with one request.
        lists.sort_unstable();
        compared += search.look_through(&lists, &mut candidates)?;
        rows_wanted = 2.0 * rows_read;
        if compared as f64 >= enough {
            let is_far = |list: u32| 2.0 * rows_before[list as usize] > rows_read;
            // Only lists in the order of their centres tell by the next one whether a near centre is left.
            let next = order.peek().filter(|_| owners.zip(allowed).is_none());
            let is_near = next
                .zip(candidates.kth_estimate())
                .is_some_and(|(list, kth)| search.is_near(*list, first, kth));
            if widenings == WIDENINGS_MAX || !(is_near || candidates.reach_far(is_far)) {
                break;
            }
            widenings += 1;
        }
    }
    search.rerank(&candidates.likely(breadth.reranked))?;
    Ok((search.top.len() == k).then(|| search.outcome()))
}

/// Reorders lists, which come nearest first, by the results that they are expected to yield for each row that is read. `counts`
/// are their allowed rows, and lists without any are left out.
fn by_yield(head: &Head, nearest: &[u32], counts: &[u32], k: usize) -> Vec<u32> {
    let (mut rated, mut nearer) = (Vec::new(), k as f64);
    for &list in nearest {
        let count = f64::from(counts.get(list as usize).copied().unwrap_or(0));
        if count > 0.0 {
            rated.push((
                count / f64::from(head.list_len(list)) / (nearer + count / 2.0).powf(RANK_EXPONENT),
                list,
            ));
            nearer += count;
        }
    }
    rated.sort_by(|a, b| b.0.total_cmp(&a.0));
    rated.into_iter().map(|(_, list)| list).collect()
}

fn can_answer(head: &Head, query: &[f32], k: usize) -> bool {
    let (header, norm) = (&head.header, distance::dot(query, query));
    let usable = norm.is_finite() && (header.metric != Metric::Cosine || norm > 0.0);
    usable && query.len() == usize::from(header.dim) && k > 0 && header.lists > 0
}

pub(super) fn candidates_max(k: usize) -> usize {
    k.saturating_mul(CANDIDATES_PER_K).saturating_add(CANDIDATES_MORE)
}

/// How many of the nearest lists, `probes` at least, are likely to hold enough allowed rows.
fn enough(head: &Head, order: &[u32], probes: usize, k: usize, survivors: usize) -> usize {
    let share = survivors as f64 / f64::from(head.header.linked);
    let mut wanted = k as f64 * ROWS_PER_K_MIN.max(SPARE / share);
    // The lists of the longest vectors come first and are short, so a probe stands for the rows of an average list.
    if head.header.metric == Metric::InnerProduct && !has_unit_centres(head) {
        wanted = wanted.max(f64::from(head.header.linked) * probes as f64 / f64::from(head.header.lists));
    }
    let mut rows = 0.0;
    let holds_few = |list: &&u32| {
        let few = rows < wanted;
        rows += f64::from(head.list_len(**list));
        few
    };
    order.iter().take_while(holds_few).count().max(probes)
}

fn has_unit_centres(head: &Head) -> bool {
    let first = head.centres().chunks_exact(head.header.dim.into()).take(2);
    first.map(distance::norm).all(|length| (length - 1.0).abs() < 1e-3)
}

struct Search<'a> {
    head: &'a Head,
    source: &'a dyn ListSource,
    query: &'a [f32],
    allowed: Option<&'a RowSet>,
    prepared: Option<PreparedQuery<'a>>,
    top: TopK,
    visited: u64,
}

impl<'a> Search<'a> {
    fn new(
        head: &'a Head,
        source: &'a dyn ListSource,
        query: &'a [f32],
        k: usize,
        allowed: Option<&'a RowSet>,
    ) -> Search<'a> {
        let prepared = head.coder.as_ref().map(|coder| coder.ask(query));
        Search {
            head,
            source,
            query,
            allowed,
            prepared,
            top: TopK::new(k),
            visited: head.header.lists.into(),
        }
    }

    fn nearest_lists(&self) -> Vec<u32> {
        let space = space(self.head.header.metric);
        let mut centres = TopK::new(self.head.header.lists as usize);
        for (list, centre) in self.head.centres().chunks_exact(self.query.len()).enumerate() {
            centres.push(space.score(centre, self.query), list as u32);
        }
        centres.into_sorted().into_iter().map(|(_, list)| list).collect()
    }

    /// Whether the centre of a list is well within a distance, given the list with the nearest centre. An inner product is no
    /// distance.
    fn is_near(&self, list: u32, nearest: u32, distance: f32) -> bool {
        let (metric, dim) = (self.head.header.metric, self.query.len());
        let [own, least] = [list, nearest]
            .map(|list| metric.score(self.query, &self.head.centres()[list as usize * dim..][..dim]));
        metric != Metric::InnerProduct && distance - own > NEAR_CENTRE_MARGIN * (own - least)
    }

    /// Offers the allowed rows of some lists, and returns how many codes were compared.
    fn look_through(&mut self, lists: &[u32], candidates: &mut Candidates) -> Result<u64> {
        let place = |list: &u32| WantedList { list: *list, place: self.head.list_place(*list) };
        let wanted: Vec<_> = lists.iter().map(place).filter(|wanted| !wanted.place.is_empty()).collect();
        let (source, mut visited) = (self.source, 0);
        source.lists(&wanted, &mut |at, bytes| {
            visited += self.rate(wanted[at].list, bytes, candidates);
        })?;
        self.visited += visited;
        Ok(visited)
    }

    /// Compares the full vectors of candidates.
    fn rerank(&mut self, candidates: &[Candidate]) -> Result<()> {
        let source = self.source;
        for some in candidates.chunks(source.vectors_at_once().max(1)) {
            // The candidates are sorted by their lower bounds, so the later ones cannot be nearer either.
            if self.top.bound().is_some_and(|bound| some.iter().all(|it| it.between.least > bound)) {
                break;
            }
            let wanted: Vec<WantedVector> = some.iter().map(|candidate| candidate.wanted).collect();
            let (metric, query, top) = (self.head.header.metric, self.query, &mut self.top);
            source.vectors(&wanted, &mut |at, vector| {
                top.push(metric.score(query, vector), wanted[at].row);
            })?;
            self.visited += wanted.len() as u64;
        }
        Ok(())
    }

    /// Offers the allowed rows of a list as candidates, and returns the number of codes that were compared.
    fn rate(&self, list: u32, bytes: &[u8], candidates: &mut Candidates) -> u64 {
        let rows = self.head.list_rows(list, bytes);
        let dim = self.query.len();
        let centre = self.head.centres().get(list as usize * dim..(list as usize + 1) * dim);
        let asked = self.prepared.as_ref().zip(centre).map(|(asked, centre)| (asked, asked.aim(centre)));
        let (code_bytes, mut bound, mut looked) = (self.head.header.code_bytes(), f32::INFINITY, 0);
        let anywhere = Between { least: f32::NEG_INFINITY, most: f32::INFINITY };
        // A filter is tested without branches, because its result is unpredictable.
        let passing = rows.rows.chunks(64).map(|some| match self.allowed {
            Some(allowed) => some.iter().rfold(0, |word, row| word << 1 | u64::from(allowed.contains(*row))),
            None => u64::MAX >> (64 - some.len()),
        });
        for at in positions(passing).map(|at| at as usize) {
            let between = match asked {
                Some((prepared, aim)) => prepared.score(aim, &rows.codes[at * code_bytes..][..code_bytes]),
                None => anywhere,
            };
            if may_be_within(between.least, bound) {
                let wanted = WantedVector { row: rows.rows[at], crc32c: rows.checksums[at] };
                candidates.offer(Candidate { between, wanted, list });
                bound = candidates.bound().unwrap_or(bound);
            }
            looked += 1;
        }
        if asked.is_some() { looked } else { 0 }
    }

    fn outcome(self) -> SearchOutcome {
        let strategy = if self.allowed.is_some() { Strategy::FilteredLists } else { Strategy::Lists };
        SearchOutcome {
            neighbors: self.top.into_neighbors(),
            visited: self.visited,
            strategy,
            expected: None,
        }
    }
}
