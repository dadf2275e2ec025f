//! Transfers a session's settings to another node and back.

use super::{Settings, State, Values};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

type Kept = BTreeMap<String, String>;

/// The settings in transit: the initial and current values, and those that will apply after COMMIT and after ROLLBACK.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CarriedSettings {
    initial: Kept,
    current: Kept,
    lasting: Kept,
    levels: Vec<(Kept, Kept)>,
}

impl Settings {
    /// The settings to send, or `None` if the other node already has them.
    pub fn carried(&self) -> Option<CarriedSettings> {
        let kept = |values: &Values| -> Kept {
            values.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        let mut state = self.state.write();
        let before = state.note_exchanged();
        if before.is_some() && before == state.exchanged {
            return None;
        }
        Some(CarriedSettings {
            initial: kept(&state.initial),
            current: kept(&state.current),
            lasting: kept(&state.lasting),
            levels: state.levels.iter().map(|(current, lasting)| (kept(current), kept(lasting))).collect(),
        })
    }

    /// Forces the next transfer to send all settings, because the session now uses a different node.
    pub fn tell_anew(&self) {
        self.state.write().exchanged = None;
    }

    /// Adopts the settings received from the other node.
    pub fn take_over(&self, carried: CarriedSettings) {
        let values = |kept: Kept| -> Values { Arc::new(kept.into_iter().collect()) };
        let mut state = self.state.write();
        state.initial = values(carried.initial);
        state.current = values(carried.current);
        state.lasting = values(carried.lasting);
        state.levels =
            carried.levels.into_iter().map(|(current, lasting)| (values(current), values(lasting))).collect();
        state.note_exchanged();
        state.changed();
    }
}

impl State {
    /// Records that both nodes have these settings, and returns the previously recorded ones.
    fn note_exchanged(&mut self) -> Option<[Values; 3]> {
        let values = [&self.initial, &self.current, &self.lasting].map(Arc::clone);
        std::mem::replace(&mut self.exchanged, self.levels.is_empty().then_some(values))
    }
}
