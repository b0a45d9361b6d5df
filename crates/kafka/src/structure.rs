//! The table form of structures: each field with the versions that have it, and with the value
//! that it has in all others.

/// `field: Type [versions] = default`, where the last two are optional. Tagged fields come last, and
/// start with `@tag`.
macro_rules! structures {
    ($($(#[$doc:meta])* $name:ident {
        $($(#[$note:meta])* $field:ident: $type:ty $([$versions:expr])? $(= $default:expr)?,)*
        $(@$tag:literal $tagged:ident: $tagged_type:ty [$tagged_in:expr] $(= $absent:expr)?,)*
    })*) => { $(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name { $($(#[$note])* pub $field: $type,)* $(pub $tagged: $tagged_type,)* }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: structures!(@default $($default)?),)*
                    $($tagged: structures!(@default $($absent)?),)*
                }
            }
        }

        impl $crate::Wire for $name {
            const LEAST: usize = 0 $(+ structures!(@least $type $(, $versions)?))*;

            fn read(from: &mut $crate::Reader) -> Result<Self, $crate::Malformed> {
                #[allow(unused_mut, reason = "a structure may have no fields")]
                let mut read = Self::default();
                $(if structures!(@has from $(, $versions)?) {
                    read.$field = $crate::Wire::read(from)?;
                })*
                from.tags(|_tag, mut _value| {
                    $(if _tag == $tag {
                        read.$tagged = $crate::Wire::read(&mut _value)?;
                    })*
                    Ok(())
                })?;
                Ok(read)
            }

            fn write(&self, to: &mut $crate::Writer) {
                $(if structures!(@has to $(, $versions)?) {
                    $crate::Wire::write(&self.$field, to);
                })*
                to.tags(&[$(
                    (structures!(@has to, $tagged_in) && self.$tagged != Self::default().$tagged)
                        .then(|| ($tag, to.apart(&self.$tagged))),
                )*]);
            }

            fn map_errors(&mut self, _map: &dyn Fn($crate::ErrorCode) -> $crate::ErrorCode) {
                $($crate::Wire::map_errors(&mut self.$field, _map);)*
            }
        }

        #[cfg(test)]
        impl $crate::tests::Sample for $name {
            fn sample(from: &mut $crate::tests::Draw) -> Self {
                #[allow(unused_mut, reason = "a structure may have no fields")]
                let mut drawn = Self::default();
                $(if structures!(@has from $(, $versions)?) {
                    drawn.$field = $crate::tests::Sample::sample(from);
                })*
                $(if structures!(@has from, $tagged_in) {
                    drawn.$tagged = $crate::tests::Sample::sample(from);
                })*
                drawn
            }
        }
    )* };
    (@default) => { Default::default() };
    (@default $value:expr) => { $value };
    (@least $type:ty) => { <$type as $crate::Wire>::LEAST };
    (@least $type:ty, $versions:expr) => { 0 };
    (@has $bytes:ident) => { true };
    (@has $bytes:ident, $versions:expr) => { ($versions).contains(&$bytes.version) };
}
