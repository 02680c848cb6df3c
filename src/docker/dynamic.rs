//! The engine traits for use as `dyn Engine`, so that the agent is compiled once instead of for each engine. Every
//! [`crate::Engine`] implements them; implement that trait, not these.

pub use crate::boxed::Engine;
pub use crate::compose::boxed::ComposeEngine;

impl std::fmt::Debug for dyn Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Engine")
    }
}

/// Declares a trait whose futures are `Send`, and in the module `boxed` its dyn-compatible counterpart. Provided
/// methods are not part of the counterpart. Optional methods return an empty result by default.
macro_rules! engine_trait {
    (
        $(#[$trait_doc:meta])*
        pub trait $trait:ident $(: $parent:ident)? {
            $($(#[$doc:meta])* async fn $call:ident(&self $(, $arg:ident: $type:ty)* $(,)?) -> $output:ty;)*
        }
        $(streams {
            $($(#[$stream_doc:meta])* fn $open:ident(&self $(, $option:ident: $kind:ty)* $(,)?) -> $stream:ty;)*
        })?
        $(optional {
            $($(#[$optional_doc:meta])* async fn $list:ident(&self $(, $limit:ident: $bound:ty)*) -> $listed:ty;)*
        })?
        $(provided { $($provided:tt)* })?
    ) => {
        $(#[$trait_doc])*
        pub trait $trait $(: $parent + Send + Sync + 'static)? {
            $($(#[$doc])* fn $call(&self $(, $arg: $type)*) -> impl Future<Output = $output> + Send;)*
            $($($(#[$stream_doc])* fn $open(&self $(, $option: $kind)*) -> $stream;)*)?
            $($($(#[$optional_doc])* fn $list(&self $(, $limit: $bound)*) -> impl Future<Output = $listed> + Send {
                $(let _ = $limit;)*
                async { Ok(Default::default()) }
            })*)?
            $($($provided)*)?
        }

        pub(crate) mod boxed {
            use super::*;

            $(#[$trait_doc])*
            #[async_trait::async_trait]
            pub trait $trait: $(crate::dynamic::$parent +)? Send + Sync + 'static {
                $($(#[$doc])* async fn $call(&self $(, $arg: $type)*) -> $output;)*
                $($($(#[$optional_doc])* async fn $list(&self $(, $limit: $bound)*) -> $listed;)*)?
                $($($(#[$stream_doc])* fn $open(&self $(, $option: $kind)*) -> $stream;)*)?
            }

            #[async_trait::async_trait]
            impl<E: super::$trait + Send + Sync + 'static> $trait for E {
                $(async fn $call(&self $(, $arg: $type)*) -> $output {
                    super::$trait::$call(self $(, $arg)*).await
                })*
                $($(async fn $list(&self $(, $limit: $bound)*) -> $listed {
                    super::$trait::$list(self $(, $limit)*).await
                })*)?
                $($(fn $open(&self $(, $option: $kind)*) -> $stream {
                    super::$trait::$open(self $(, $option)*)
                })*)?
            }
        }
    };
}
