//! The whole plan of a run. [`Plan`] cannot get new fields, so plans grow here.

use super::{Action, Plan, Settings, settings::parse};
use crate::common::application::Subject;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// A [`Plan`] with its further settings and actions. This is what both levels run, what is shrunk, and what a file holds. Its
/// JSON is that of the `Plan`, with more fields.
// It does not deref to its base, because a function that takes a `Plan` would then silently run without the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunPlan {
    pub(crate) base: Plan,
    /// `None`: the plan does not name them, and they follow its seed.
    pub(crate) settings: Option<Settings>,
    /// They are numbered behind the faults of the base.
    pub(crate) actions: Vec<Action>,
    /// A user's application, which no file holds. Without one, actions use the simulator's own.
    pub(crate) application: Option<Subject>,
}

impl Serialize for RunPlan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Json<'a> {
            #[serde(flatten)]
            base: &'a Plan,
            #[serde(skip_serializing_if = "Option::is_none")]
            settings: Option<Settings>,
            #[serde(skip_serializing_if = "<[_]>::is_empty")]
            actions: &'a [Action],
        }

        // Programs that know only `Plan` refuse further fields, so a plan has none that it can do without.
        let settings = self.settings.filter(|named| *named != Settings::implied_by(&self.base));
        Json { base: &self.base, settings, actions: &self.actions }.serialize(serializer)
    }
}

impl From<Plan> for RunPlan {
    fn from(base: Plan) -> Self {
        Self { base, settings: None, actions: Vec::new(), application: None }
    }
}

impl RunPlan {
    /// Reads a plan of any generator.
    ///
    /// # Errors
    /// It is not valid JSON, or has an unknown field or an invalid value.
    pub fn read(text: &str) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let plan = Self::from_json(serde_json::from_str(text)?)?;
        plan.validate()?;
        Ok(plan)
    }

    /// The plan in this JSON, which is not yet validated.
    pub(crate) fn from_json(mut json: Value) -> serde_json::Result<Self> {
        let settings = json.as_object_mut().and_then(|fields| fields.remove("settings"));
        let actions = json.as_object_mut().and_then(|fields| fields.remove("actions"));
        let mut plan = Self::from(parse::<Plan>("", json)?);

        if let Some(named) = settings {
            plan.settings = Some(plan.settings().overridden(named)?);
        }
        if let Some(actions) = actions {
            plan.actions = parse("actions", actions)?;
        }
        Ok(plan)
    }

    /// The seed of every random draw in the run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.base.seed
    }

    /// The released part of the plan. It is another run without the rest.
    #[must_use]
    pub fn base(&self) -> &Plan {
        &self.base
    }

    /// The released part, to change it.
    pub fn base_mut(&mut self) -> &mut Plan {
        &mut self.base
    }

    /// The same plan with other random draws.
    #[must_use]
    pub fn with_seed(mut self, seed: u64) -> Self {
        self.base.seed = seed;
        self
    }

    /// The settings with which it runs.
    pub(crate) fn settings(&self) -> Settings {
        self.settings.unwrap_or_else(|| Settings::implied_by(&self.base))
    }

    /// The same run, with settings that are written down: they can be edited and shrunk, and stay when the seed changes.
    pub(crate) fn with_named_settings(mut self) -> Self {
        self.settings = Some(self.settings());
        self
    }

    /// Whether the masters keep their values in files.
    pub(crate) fn has_value_files(&self) -> bool {
        self.settings().value_files && self.base.can_have_value_files()
    }

    /// The name of the kind of each fault and each action.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = &'static str> {
        let faults = self.base.faults.iter().map(|fault| fault.kind.name());
        faults.chain(self.actions.iter().map(|action| action.kind.name()))
    }

    /// The beginning and the length of each fault and each action, in milliseconds.
    pub(crate) fn spans(&self) -> impl Iterator<Item = (u64, u64)> {
        let faults = self.base.faults.iter().map(|fault| (fault.at_ms, fault.for_ms));
        faults.chain(self.actions.iter().map(|action| (action.at_ms, action.for_ms)))
    }

    /// Like [`spans`](Self::spans), to change them.
    pub(crate) fn spans_mut(&mut self) -> impl Iterator<Item = (&mut u64, &mut u64)> {
        let faults = self.base.faults.iter_mut().map(|fault| (&mut fault.at_ms, &mut fault.for_ms));
        faults.chain(self.actions.iter_mut().map(|action| (&mut action.at_ms, &mut action.for_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::{ActionKind, Limits, generate},
        runner::{
            recorded_run::execute_recorded,
            run::{Level, run_plan},
        },
    };
    use serde_json::json;

    fn short(seed: u64) -> Plan {
        generate(seed, &Limits { duration_min_ms: 1_000, duration_max_ms: 1_000, faults: false })
    }

    /// The text of a plan with one more field.
    fn with(field: &str, value: Value) -> String {
        let mut json = serde_json::to_value(short(1)).unwrap();
        json[field] = value;
        json.to_string()
    }

    fn refusal(field: &str, value: Value) -> String {
        RunPlan::read(&with(field, value)).unwrap_err().to_string()
    }

    #[test]
    fn a_generated_plan_without_actions_and_own_settings_has_the_json_of_a_released_plan() {
        for seed in 0..50 {
            let base = generate(seed, &Limits::default());
            let plan = RunPlan::generate(seed, &Limits::default(), false);

            let text = serde_json::to_string(&plan).unwrap();
            assert_eq!(RunPlan::read(&text).unwrap().with_named_settings(), plan);
            assert_eq!(plan.base, base);

            let is_released = plan.actions.is_empty() && plan.settings() == Settings::implied_by(&base);
            assert_eq!(serde_json::from_str::<Plan>(&text).ok(), is_released.then_some(base));
        }
    }

    #[test]
    fn settings_follow_the_seed_only_while_they_are_not_named() {
        let unnamed = RunPlan::from(short(1));
        assert_eq!(serde_json::to_string(&unnamed).unwrap(), serde_json::to_string(&short(1)).unwrap());
        assert_ne!(unnamed.clone().with_seed(2).settings(), unnamed.settings());

        let named = unnamed.clone().with_named_settings();
        assert_eq!(named.with_seed(2).settings(), unnamed.settings());
    }

    #[test]
    fn an_edited_setting_reaches_the_run_and_leaves_the_others_alone() {
        let plan = RunPlan::read(&with("settings", json!({ "piece_items": 3 }))).unwrap();
        assert_eq!(plan.settings(), Settings { piece_items: 3, ..Settings::implied_by(&short(1)) });
        assert_eq!(RunPlan::read(&serde_json::to_string(&plan).unwrap()).unwrap(), plan);

        let _world = crate::world::World::of(plan, false, None);
        assert_eq!(quorate_core::limits::piece(100), 3);
        quorate_core::limits::shrink_pieces(0);
    }

    #[test]
    fn what_cannot_be_run_is_refused_by_name() {
        let action =
            |kind: &str, master: u8| json!([{ "at_ms": 1, "for_ms": 1, "kind": kind, "master": master }]);

        assert!(refusal("settings", json!({ "colour": 1 })).contains("colour"));
        assert!(refusal("settings", json!({ "piece_items": 65 })).contains("settings.piece_items is 65"));
        assert!(refusal("settings", json!(7)).contains("expected a map"));
        assert!(refusal("settings", json!({ "value_files": 3 })).starts_with("settings.value_files: "));
        assert!(refusal("faults", json!([{ "at_ms": -5 }])).starts_with("faults[0].at_ms: "));
        assert!(
            refusal("faults", action("pause", 0).to_string().replace("master", "mister").parse().unwrap())
                .contains("mister")
        );
        assert!(refusal("actions", action("meteor", 0)).contains("meteor"));
        assert!(refusal("actions", action("idle", 9)).contains("actions[0].master is 9"));

        let edited = Plan::read(&with("settings", json!({ "piece_items": 3 })));
        assert!(edited.unwrap_err().to_string().contains("RunPlan::read"));
        assert!(Plan::read(&with("actions", action("idle", 0))).is_err());
    }

    #[test]
    fn an_action_is_run_counted_and_recorded() {
        let mut plan = RunPlan::from(short(1)).with_named_settings();
        let plain = Level::Core.execute(&plan, true, None);
        assert_eq!(plain.hash, run_plan(&short(1), true, None).hash);

        plan.actions.push(Action { at_ms: 100, for_ms: 200, kind: ActionKind::Idle { master: 0 } });
        let (outcome, recording) = execute_recorded(&plan);
        assert_eq!(outcome.counts.get("idle"), Some(&1));
        assert_ne!(outcome.hash, plain.hash);

        let band = recording.bands.iter().find(|band| band.name == "idle").unwrap();
        assert_eq!((band.from, band.to, band.effective), (100_000_000, 300_000_000, true));
    }
}
