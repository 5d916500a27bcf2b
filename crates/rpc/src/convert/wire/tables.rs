//! Macros that generate the conversions of a message, in both directions, from one row of a table.
//! Both sides are destructured completely, so that a new field breaks the build.

/// Generates conversions from rows of `Core = pb::Message { field, … }`, matching fields by name.
///
/// If the names differ, `Core as value` gives the value in terms of the message's fields:
/// `{ slow: conflate }`, `(id, row)`, or the name of the only field. `field in Form` converts a
/// field through a wrapper such as `Required` or `Millis`.
macro_rules! wire {
    ($($core:ty $(as $value:tt)? = $raw:ty { $($field:ident $(in $form:ident)?),* $(,)? })*) => { $(
        $crate::convert::wire::wire_one! {
            $core, $raw, [$($value)? { $($field),* }], $($field $(in $form)?),*
        }
    )* };
}

/// Expands one row of [`wire!`], using the first of the given values.
macro_rules! wire_one {
    ($core:ty, $raw:ty, [$value:tt $($default:tt)?], $($field:ident $(in $form:ident)?),*) => {
        impl $crate::convert::wire::Wire<$raw> for $core {
            fn to_wire(&self) -> $raw {
                type Raw = $raw;
                let $crate::convert::wire::wire_value!($value) = self;
                Raw { $($field: {
                    let raw = $crate::convert::wire::Wire::to_wire($field);
                    $(let $form(raw) = raw;)?
                    raw
                }),* }
            }

            fn from_wire(raw: $raw) -> Result<Self, $crate::convert::Malformed> {
                type Raw = $raw;
                let Raw { $($field),* } = raw;
                $(
                    $(let $field = $form($field);)?
                    let $field = $crate::convert::wire::Wire::from_field($field, stringify!($field))?;
                )*
                Ok($crate::convert::wire::wire_value!($value))
            }
        }

        impl From<$core> for $raw {
            fn from(value: $core) -> Self {
                Self::from(&value)
            }
        }

        impl From<&$core> for $raw {
            fn from(value: &$core) -> Self {
                $crate::convert::wire::Wire::to_wire(value)
            }
        }

        impl TryFrom<$raw> for $core {
            type Error = $crate::convert::Malformed;

            fn try_from(raw: $raw) -> Result<Self, Self::Error> {
                $crate::convert::wire::Wire::from_wire(raw)
            }
        }
    };
}

/// Expands a value of [`wire!`], as either a pattern or an expression.
macro_rules! wire_value {
    ({ $($inside:tt)* }) => { Self { $($inside)* } };
    (( $($inside:tt)* )) => { ( $($inside)* ) };
    ($only:ident) => { $only };
}

/// Generates conversions from rows of `Core = message::Oneof { … }`, which have these sections:
///
/// - `fields`: variants with the fields of the message of the same name, each after the name of its
///   `oneof` field.
/// - `values`: variants with one value. `in name` adds a prefix to error paths.
/// - `flags`: variants without a value.
/// - `rows`: all other variants, with the bindings that both sides share.
macro_rules! wire_oneof {
    ($($core:ty = $module:ident::$oneof:ident {
        $(fields { $($at:ident: $name:ident { $($field:ident),* })* })?
        $(values { $($value:ident = $raw:ident $(in $outer:ident)?),* $(,)? })?
        $(flags { $($flag:ident),* })?
        $(rows { $($row:ident: $one:ident $inside:tt = $other:ident $message:tt [$($part:ident),*])* })?
    })*) => { $(
        impl $crate::convert::wire::Wire<$module::$oneof> for $core {
            fn to_wire(&self) -> $module::$oneof {
                match self {
                    $($(Self::$name { $($field),* } => $module::$oneof::$name($module::$name {
                        $($field: $crate::convert::wire::Wire::to_wire($field)),*
                    }),)*)?
                    $($(Self::$value(value) => {
                        $module::$oneof::$raw($crate::convert::wire::Wire::to_wire(value))
                    })*)?
                    $($(Self::$flag => $module::$oneof::$flag(true),)*)?
                    $($(Self::$one $inside => {
                        $(let $part = $crate::convert::wire::Wire::to_wire($part);)*
                        $module::$oneof::$other $message
                    })*)?
                }
            }

            fn from_wire(raw: $module::$oneof) -> Result<Self, $crate::convert::Malformed> {
                Ok(match raw {
                    $($($module::$oneof::$name($module::$name { $($field),* }) => Self::$name {
                        $($field: $crate::convert::wire::Wire::from_wire($field).map_err(
                            |bad: $crate::convert::Malformed| {
                                bad.named(concat!(stringify!($at), ".", stringify!($field)))
                            },
                        )?),*
                    },)*)?
                    $($($module::$oneof::$raw(value) => Self::$value(
                        $crate::convert::wire::Wire::from_wire(value)
                            $(.map_err(|bad: $crate::convert::Malformed| bad.within(stringify!($outer))))?
                            ?
                    ),)*)?
                    $($($module::$oneof::$flag(_) => Self::$flag,)*)?
                    $($($module::$oneof::$other $message => {
                        $(let $part = $crate::convert::wire::Wire::from_wire($part).map_err(
                            |bad: $crate::convert::Malformed| {
                                bad.named(concat!(stringify!($row), ".", stringify!($part)))
                            },
                        )?;)*
                        Self::$one $inside
                    })*)?
                })
            }
        }
    )* };
}

/// Generates conversions from rows of `Core = pb::Enum { Name, … }`, matching variants by name.
/// Those whose names differ follow a semicolon, as `Variant = Name`. The value 0 is rejected.
macro_rules! wire_names {
    ($($core:ty = $raw:ty {
        $($name:ident),* $(; $($variant:ident $(($inner:path))? = $other:ident),* $(,)?)?
    })*) => { $(
        impl $crate::convert::wire::Wire<i32> for $core {
            fn to_wire(&self) -> i32 {
                type Raw = $raw;
                match self {
                    $(Self::$name => Raw::$name,)*
                    $($(Self::$variant $(($inner))? => Raw::$other,)*)?
                }
                .into()
            }

            fn from_wire(raw: i32) -> Result<Self, $crate::convert::Malformed> {
                type Raw = $raw;
                match Raw::try_from(raw) {
                    $(Ok(Raw::$name) => Ok(Self::$name),)*
                    $($(Ok(Raw::$other) => Ok(Self::$variant $(($inner))?),)*)?
                    Ok(Raw::Unspecified) | Err(_) => Err($crate::convert::Malformed::unknown("")),
                }
            }
        }
    )* };
}

/// Lets a type with a handwritten conversion be a field in a table, either required or with a
/// default if it is missing.
macro_rules! wire_inner {
    (required: $($core:ty = $raw:ty),* $(,)?) => { $(
        impl $crate::convert::wire::Wire<Option<$raw>> for $core {
            fn to_wire(&self) -> Option<$raw> {
                Some(self.into())
            }

            fn from_wire(raw: Option<$raw>) -> Result<Self, $crate::convert::Malformed> {
                $crate::convert::required(raw, "")?.try_into()
            }
        }
    )* };
    (default: $($core:ty = $raw:ty),* $(,)?) => { $(
        impl $crate::convert::wire::Wire<Option<$raw>> for $core {
            fn to_wire(&self) -> Option<$raw> {
                Some(self.into())
            }

            fn from_wire(raw: Option<$raw>) -> Result<Self, $crate::convert::Malformed> {
                raw.unwrap_or_default().try_into()
            }
        }
    )* };
}

pub(crate) use {wire, wire_inner, wire_names, wire_one, wire_oneof, wire_value};
