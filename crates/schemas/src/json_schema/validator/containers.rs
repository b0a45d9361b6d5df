//! Applies subschemas to the contents of objects and arrays.

use super::{BYTES_PER_STEP, Outcome, Stop, Validator};
use crate::json_schema::document::{Json, Kind};
use crate::json_schema::program::{NodeId, Properties};
use std::ops::RangeInclusive;

impl<'a> Validator<'a> {
    fn mark_evaluated(&mut self, parent: Json, child: Json) -> Outcome {
        if self.tracked != Some(parent.position) {
            return Ok(());
        }
        self.buffers.evaluated.push(child.position as u32);
        // The charge also bounds the buffer's size.
        self.spend(8, parent)
    }

    fn child(&mut self, node: NodeId, parent: Json, child: Json) -> Outcome {
        self.node(node, child)?;
        self.mark_evaluated(parent, child)
    }

    fn missing(&mut self, name: &'a str, object: Json) -> Outcome {
        let outcome = self.stop(Stop::Invalid, object, "the required property is missing");
        self.failure.missing_property = Some(name);
        outcome
    }

    pub(super) fn properties(&mut self, rule: &'a Properties, object: Json) -> Outcome {
        if object.kind() != Kind::Object {
            return Ok(());
        }
        self.spend(rule.required.len() / BYTES_PER_STEP, object)?;
        let base = self.buffers.present.len();
        self.buffers.present.resize(base + rule.required.len(), false);
        let outcome = self.members(rule, object, base);
        let absent = self.buffers.present.drain(base..).position(|present| !present);
        outcome?;
        absent.map_or(Ok(()), |index| self.missing(&rule.required[index], object))
    }

    /// Validates every occurrence of a repeated key, because parsers differ in which one they keep.
    fn members(&mut self, rule: &Properties, object: Json, base: usize) -> Outcome {
        for (key, value) in object.entries() {
            let name = key.text();
            self.spend(1 + name.len() / BYTES_PER_STEP, object)?;
            let property = rule.named.get(name).copied().unwrap_or_default();
            if let Some(index) = property.required {
                self.buffers.present[base + index] = true;
            }
            let mut additional = rule.additional;
            for (pattern, node) in &rule.patterns {
                if self.is_match(pattern, key)? {
                    additional = None;
                    self.child(*node, object, value)?;
                }
            }
            if let Some(node) = property.node.or(additional) {
                self.child(node, object, value)?;
            }
        }
        Ok(())
    }

    pub(super) fn property_names(&mut self, node: NodeId, object: Json) -> Outcome {
        for (key, _) in object.entries() {
            let accepted = self.accepts(node, key)?;
            self.require(accepted, key, "the name does not match the schema's propertyNames")?;
        }
        Ok(())
    }

    pub(super) fn has_property(&mut self, name: &str, object: Json) -> Outcome<bool> {
        for (key, _) in object.members() {
            self.spend(1 + name.len() / BYTES_PER_STEP, object)?;
            if key == name {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn dependent_required(
        &mut self,
        trigger: &str,
        names: &'a [String],
        object: Json,
    ) -> Outcome {
        if self.has_property(trigger, object)? {
            for name in names {
                if !self.has_property(name, object)? {
                    return self.missing(name, object);
                }
            }
        }
        Ok(())
    }

    pub(super) fn items(
        &mut self,
        prefix: &[NodeId],
        rest: Option<NodeId>,
        array: Json,
    ) -> Outcome {
        for (index, item) in array.items().enumerate() {
            let Some(node) = prefix.get(index).copied().or(rest) else { break };
            self.child(node, array, item)?;
        }
        Ok(())
    }

    pub(super) fn contains(
        &mut self,
        node: NodeId,
        allowed: &RangeInclusive<usize>,
        evaluates: bool,
        array: Json,
    ) -> Outcome {
        if array.kind() != Kind::Array {
            return Ok(());
        }
        let mut count = 0;
        for item in array.items() {
            if self.accepts(node, item)? {
                count += 1;
                if evaluates {
                    self.mark_evaluated(array, item)?;
                }
            }
        }
        self.require(count >= *allowed.start(), array, "too few items match `contains`")?;
        self.require(count <= *allowed.end(), array, "too many items match `contains`")
    }

    pub(super) fn unevaluated(&mut self, node: NodeId, parent: Json, mark: usize) -> Outcome {
        let end = self.buffers.evaluated.len();
        self.spend(4 * (end - mark), parent)?;
        self.buffers.evaluated[mark..].sort_unstable();
        for child in parent.items().chain(parent.entries().map(|(_, value)| value)) {
            if self.buffers.evaluated[mark..end].binary_search(&(child.position as u32)).is_err() {
                self.child(node, parent, child)?;
            }
        }
        Ok(())
    }
}
