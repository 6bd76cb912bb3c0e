//! Wire format of aggregation states. Each state type has a fixed number, and the gaps stay unused.

/// Implements serialization of an enum as its variant's number followed by its content.
macro_rules! numbered {
    ($enum:ident { $($variant:ident = $number:literal)+ }) => {
        impl Serialize for $enum {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    $(Self::$variant(content) => {
                        let numbered: (u8, _) = ($number, content);
                        numbered.serialize(serializer)
                    })+
                }
            }
        }

        impl<'de> Deserialize<'de> for $enum {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                struct Numbered;

                impl<'de> Visitor<'de> for Numbered {
                    type Value = $enum;

                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str("an aggregation state's type number and content")
                    }

                    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<$enum, A::Error> {
                        let content = match parts.next_element::<u8>()? {
                            $(Some($number) => parts.next_element()?.map($enum::$variant),)+
                            _ => None,
                        };
                        content.ok_or_else(|| A::Error::custom("an aggregation state type that this release does not support"))
                    }
                }
                deserializer.deserialize_tuple(2, Numbered)
            }
        }
    };
}
pub(super) use numbered;
