//! Learns which constants of a statement vary between its executions. Only these become parameters, so the planner still sees the
//! others, such as the arguments of an indexed expression or the 1 of `1 - distance`.

use super::{Lifted, Written};
use hashbrown::HashMap;
use std::hash::BuildHasher;

/// How many shapes a session or a routine remembers. After an eviction, they still outnumber the statements that a session can cache.
const SHAPES_MAX: usize = 2048;
/// The limit for the constants of all shapes together, which then take 3 MB.
const PLACES_MAX: usize = 128 << 10;
/// A constant of this length is data, such as a vector or a document, and is taken to vary from the start.
const DATA_BYTES_MIN: usize = 200;

/// The shapes of recent statements.
#[derive(Debug, Default)]
pub(crate) struct Shapes {
    shapes: HashMap<u64, Shape>,
    /// The number of places in all shapes.
    places: usize,
    uses: u64,
}

/// What is known about the statements that differ only in their constants.
#[derive(Debug)]
pub(crate) struct Shape {
    places: Vec<Place>,
    /// Whether the analyser has agreed to the current choice of parameters. `None` if it has not been asked.
    pub(crate) is_shared: Option<bool>,
    /// Whether a statement of this shape has run before.
    pub(crate) is_repeated: bool,
    used: u64,
}

#[derive(Clone, Copy, Debug)]
struct Place {
    role: Role,
    /// The first place whose constant has always been equal to this one. The two share a parameter, so that an expression in the select
    /// list still matches its copy in `GROUP BY`, and a bound on a distance matches the search.
    first_equal: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    /// The constant has always had the value with this hash.
    Fixed(u64),
    Varying,
    /// A parameter would change the meaning of the statement.
    Pinned,
}

impl Shapes {
    /// Notes the constants of a statement, and replaces those that vary. `None` if it should run as it is written. `is_forced` takes
    /// all constants to vary.
    pub(crate) fn lift<'a>(&mut self, written: &Written<'a>, is_forced: bool) -> Option<Lifted<'a>> {
        let hasher = self.shapes.hasher().clone();
        let hash = |at: usize| hasher.hash_one(&written.sql[written.places[at].range.clone()]);
        self.uses += 1;
        let known =
            self.shapes.get_mut(&written.shape).filter(|shape| shape.places.len() == written.places.len());
        if let Some(shape) = known {
            shape.update(written, hash);
            (shape.used, shape.is_repeated) = (self.uses, true);
            return (shape.is_shared != Some(false)).then(|| shape.lift(written, &shape.varying(written)));
        }
        let shape = Shape { used: self.uses, is_repeated: is_forced, ..Shape::new(written, hash, is_forced) };
        let varying = shape.varying(written);
        let lifted = (!varying.is_empty()).then(|| shape.lift(written, &varying));
        self.put(written, shape);
        lifted
    }

    /// Removes the shape of a statement, for its analysis.
    pub(crate) fn take(&mut self, written: &Written<'_>) -> Option<Shape> {
        let shape = self.shapes.remove(&written.shape)?;
        self.places -= shape.places.len();
        Some(shape)
    }

    /// Adds a shape. A full set drops its least recently used quarter, so that few statements pay for a pass over it.
    pub(crate) fn put(&mut self, written: &Written<'_>, shape: Shape) {
        self.take(written);
        while self.shapes.len() >= SHAPES_MAX || self.places > PLACES_MAX {
            let mut uses: Vec<u64> = self.shapes.values().map(|shape| shape.used).collect();
            let (_, &mut old, _) = uses.select_nth_unstable(self.shapes.len() / 4);
            self.shapes.retain(|_, shape| shape.used > old);
            self.places = self.shapes.values().map(|shape| shape.places.len()).sum();
        }
        self.places += shape.places.len();
        self.shapes.insert(written.shape, shape);
    }
}

impl Shape {
    fn new(written: &Written<'_>, hash: impl Fn(usize) -> u64, is_forced: bool) -> Shape {
        let mut firsts = HashMap::new();
        let place = |at: usize| {
            let (hash, is_data) = (hash(at), written.places[at].range.len() >= DATA_BYTES_MIN);
            let role = if is_forced || is_data { Role::Varying } else { Role::Fixed(hash) };
            let first_equal = written.places[at].constant.map_or(at, |_| *firsts.entry(hash).or_insert(at));
            Place { role, first_equal }
        };
        Shape {
            places: (0..written.places.len()).map(place).collect(),
            is_shared: None,
            is_repeated: false,
            used: 0,
        }
    }

    fn update(&mut self, written: &Written<'_>, hash: impl Fn(usize) -> u64) {
        // The places that leave their group in this execution, each with the group's first place.
        let mut departed: Vec<(usize, usize)> = Vec::new();
        for (at, place) in self.places.iter_mut().enumerate() {
            let constant = written.places[at].constant;
            if matches!(place.role, Role::Fixed(known) if constant.is_some() && known != hash(at)) {
                (place.role, self.is_shared) = (Role::Varying, None);
            }
            let group = place.first_equal;
            if group != at && written.places[group].constant != constant {
                let is_equal = |(first, other): &&(usize, usize)| {
                    *first == group && written.places[*other].constant == constant
                };
                place.first_equal = departed.iter().find(is_equal).map_or(at, |(_, other)| *other);
                departed.push((group, at));
                self.is_shared = None;
            }
        }
    }

    /// The groups of equal constants that vary, each given by its first place.
    pub(crate) fn varying(&self, written: &Written<'_>) -> Vec<usize> {
        let is_first = |at: &usize| {
            let place = self.places[*at];
            place.role == Role::Varying && place.first_equal == *at && written.places[*at].constant.is_some()
        };
        (0..self.places.len()).filter(is_first).collect()
    }

    /// Whether all constants that vary are values in the rows of an `INSERT`.
    pub(crate) fn varies_only_in_rows(&self, written: &Written<'_>) -> bool {
        let stays_or_is_inserted = |(at, place): (usize, &Place)| {
            self.places[place.first_equal].role != Role::Varying
                || written.inserted.binary_search(&at).is_ok()
        };
        self.places.iter().enumerate().all(stays_or_is_inserted)
    }

    /// The statement with a parameter for each of these groups.
    pub(crate) fn lift<'a>(&self, written: &Written<'a>, groups: &[usize]) -> Lifted<'a> {
        let mut groups = groups.to_vec();
        groups.sort_unstable();
        let parameter = |at: usize| {
            let first = self.places[at].first_equal;
            // A new shape has compared only the hashes of its constants.
            let is_equal = first == at || written.places[first].constant == written.places[at].constant;
            groups.binary_search(&first).ok().filter(|_| is_equal)
        };
        Lifted::new(written, parameter)
    }

    /// Gives up a group that cannot be one parameter. Returns its places if they may still be separate parameters.
    pub(crate) fn dissolve(&mut self, group: usize) -> Vec<usize> {
        let members: Vec<usize> =
            (0..self.places.len()).filter(|at| self.places[*at].first_equal == group).collect();
        if members.len() == 1 {
            self.pin(group);
            return Vec::new();
        }
        members.iter().for_each(|at| self.places[*at].first_equal = *at);
        members
    }

    /// Keeps the constants of a group in the statement from now on.
    pub(crate) fn pin(&mut self, group: usize) {
        self.places
            .iter_mut()
            .filter(|place| place.first_equal == group)
            .for_each(|place| place.role = Role::Pinned);
    }
}
