//! Prepares the findings for a text that is read from the top. In JSON, each keeps its whole cure.

use crate::{Diagnosis, Finding, Step};
use advice::Verb;

impl Diagnosis {
    /// The findings, with each cure only once. `repeat` is the command that repeats the diagnosis.
    pub fn condense_findings(&self, repeat: &str) -> Vec<Finding> {
        let mut findings = self.findings.clone();
        let mut printed = Vec::new();
        for finding in findings.iter_mut().filter(|finding| finding.follows_from.is_none()) {
            let cure = std::mem::take(&mut finding.cure);
            let mut sequences = Vec::<&[Step]>::new();
            for sequence in cure.chunk_by(|one, next| one.only_if == next.only_if) {
                // The alternatives of one finding may share steps, unless they are the same cure.
                let same = sequences.iter().find(|earlier| has_commands(earlier, sequence));
                let earlier = [&printed[..], same.copied().unwrap_or_default()].concat();
                finding.cure.extend(omit_repeated(sequence, &earlier));
                sequences.push(sequence);
            }
            printed.extend(cure);
        }
        // Otherwise the first command would be that of a later finding, which may need this cure.
        let has_command = |steps: &[Step]| steps.iter().any(|step| step.command.is_some());
        if let Some(first) = findings.first_mut()
            && !has_command(&first.cure)
            && has_command(&printed)
        {
            let end = first.cure.iter().take_while(|step| step.only_if.is_none()).count();
            first.cure.insert(end, Step::run("check the result", repeat));
        }
        findings
    }
}

/// Replaces the steps of a cure that is among the `earlier` ones with a reference to it.
fn omit_repeated(sequence: &[Step], earlier: &[Step]) -> Vec<Step> {
    let is_repeated = |step: &Step| has_step(earlier, step);
    let mut steps = Vec::new();
    let is_cure_repeated = sequence.iter().any(|step| changes_data(step) && is_repeated(step));
    let mut needs_reference = true;
    for step in sequence {
        if is_cure_repeated && is_repeated(step) {
            if changes_data(step) && std::mem::take(&mut needs_reference) {
                let text = format!("follow the steps above to {}", step.text);
                steps.push(Step { only_if: step.only_if.clone(), ..Step::manual(text) });
            }
        } else if !(is_for_all_members(step) && has_step(&steps, step)) {
            steps.push(step.clone());
        }
    }
    steps
}

fn changes_data(step: &Step) -> bool {
    step.restores() || matches!(step.verb, Some(Verb::Repair | Verb::Replace))
}

/// Whether one run serves every member whose cure has the step.
fn is_for_all_members(step: &Step) -> bool {
    step.restores() || step.applies_fixes
}

fn has_step(steps: &[Step], step: &Step) -> bool {
    step.command.is_some()
        && steps.iter().any(|other| (&other.command, &other.host) == (&step.command, &step.host))
}

fn has_commands(steps: &[Step], sequence: &[Step]) -> bool {
    sequence.iter().all(|step| step.command.is_none() || has_step(steps, step))
}

#[cfg(test)]
mod tests {
    use crate::{
        Cause, Diagnosis, Finding, Step, facts::Observations, finding::only_if,
        tests::REBUILD_FROM_M1,
    };

    fn list_commands(cures: Vec<Vec<Step>>) -> Vec<String> {
        let finding = |cure| Finding::new(Cause::NoQuorum, "").cure(cure);
        let findings = cures.into_iter().map(finding).collect();
        let diagnosis = Diagnosis { findings, ..Diagnosis::of(&Observations::healthy(3)) };
        let findings = diagnosis.condense_findings("again").into_iter();
        findings.flat_map(|finding| finding.cure).filter_map(|step| step.command).collect()
    }

    #[test]
    fn a_cure_is_printed_once() {
        let seen = Observations::healthy(3);
        let (rebuild, start) = (seen.rebuild(), vec![Step::run("start etcd", "start")]);
        let alternative = |condition| only_if(condition, rebuild.clone());
        let later = [start.clone(), alternative("that fails")].concat();
        assert_eq!(list_commands(vec![rebuild.clone(), later]), [REBUILD_FROM_M1, "start"]);
        assert_eq!(
            list_commands(vec![[alternative("a"), alternative("b")].concat()]),
            [REBUILD_FROM_M1]
        );
        let fix = [vec![seen.doctor_fix("fix")], start].concat();
        let merged = [fix.clone(), fix].concat();
        assert_eq!(list_commands(vec![merged]), ["lifeboat doctor --fix", "start", "start"]);
    }

    #[test]
    fn the_first_command_belongs_to_the_first_finding() {
        let manual = vec![Step::manual("renew the certificate")];
        assert_eq!(list_commands(vec![manual.clone()]), [""; 0]);
        assert_eq!(list_commands(vec![manual, vec![Step::run("", "later")]]), ["again", "later"]);
    }
}
