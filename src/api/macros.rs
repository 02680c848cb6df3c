//! The macros that derive backend methods, routes, client methods and the OpenAPI description from the declarations
//! in [`crate::endpoints`].

/// Declares the API calls of one feature.
///
/// ```text
/// endpoints! {
///     /// Volumes on all hosts.
///     pub trait Volumes {
///         /// Changes the size of a volume.
///         fn resize(principal: &Principal, app: &AppName, request: Resize) -> Resized, unsupported: "resize volumes" {
///             POST "/v1/apps/{app}/resize", ChangeApp, timeout: CLUSTER_TIMEOUT;
///         }
///     }
///     impl Backend { /* methods of `Backend` itself, in the same form */ }
///     routes { /* routes that have a handler, but no backend method */ }
/// }
/// ```
///
/// All three sections are optional. Each `fn` becomes an async method that returns `Result<_, ApiError>`. With
/// `unsupported`, it fails by default with "this agent cannot …". Every new method needs that: the fake then needs no
/// stub, and backends of other programs still compile.
///
/// A route has a method, a path and a variant of [`Access`](crate::Access). Its handler passes the client as
/// `principal`, the path parameters as the references with their names, and the JSON body as the last argument. A
/// method that ends with `input: Frames` is an interactive session. The options of a route, in this order:
///
/// | option | effect |
/// |---|---|
/// | `timeout: T` | adds a method with the same name to [`Client`](crate::client::Client) |
/// | `query: "?a={a}"` | that method appends this to the path |
/// | `body: T` | the last argument is the only field of the body `T` |
/// | `handler: f` | uses this axum handler: for streams, queries, other body limits, and checks or filters by role |
/// | `request: [Query(Q), Json(T)]` | describes what the handler reads, unless that is the last argument as JSON |
/// | `response: Stream(T)` | describes what the handler returns, unless that is the method's result as JSON |
///
/// `make docs` publishes each route with its own doc comment, or else that of its method. Its types must derive
/// `JsonSchema`. `reference/operation.rs` lists the kinds of requests and responses.
macro_rules! endpoints {
    (
        $($(#[$doc:meta])* pub trait $trait:ident { $($own:tt)* })?
        $(impl Backend { $($shared:tt)* })?
        $(routes {$(
            $(#[doc = $route_doc:literal])+ $verb:ident $path:literal, $access:ident, handler: $handler:expr
            $(, request: $request:tt)?, response: $response:ident $(($content:ty))?;
        )*})?
    ) => {
        $(backend_trait! { [$(#[$doc])* $trait: Send + Sync + 'static] [] [] $($own)* })?

        macro_rules! add_backend_methods {
            ($features:tt $head:tt $methods:tt) => {
                backend! { @add $features $head $methods $($($shared)*)? }
            };
        }
        pub(crate) use add_backend_methods;

        endpoints! {
            @calls [$($(route!([] $verb $path, $access, [] [$handler]),)*)?]
            [$($([$verb $path $access [$($route_doc)+] [$($request)?] [$response $(($content))?]])*)?]
            $($($own)*)? $($($shared)*)?
        }
    };
    (@calls [$($other:tt)*] [$($other_operations:tt)*] $(
        $(#[doc = $doc:literal])*
        fn $name:ident $args:tt $(-> $output:ty)? $(, unsupported: $what:literal)? {$(
            $(#[doc = $route_doc:literal])*
            $verb:ident $path:literal, $access:ident $(, timeout: $timeout:ident)? $(, query: $query:literal)?
            $(, body: $body:ident)? $(, handler: $handler:expr)?
            $(, request: $request:tt)? $(, response: $response:ident $(($content:ty))?)?;
        )*}
    )*) => {
        pub(crate) fn routes() -> Vec<$crate::access::Route> {
            vec![$($(route!([$name $args] $verb $path, $access, [$($body)?] [$($handler)?]),)*)* $($other)*]
        }

        #[cfg(test)]
        pub(crate) fn operations() -> Vec<$crate::reference::operation::Operation> {
            let calls = [
                $(operations!([$($doc)*] $args [$($output)?] $([
                    $verb $path $access [$($route_doc)*] [$([Json($body)])? $($request)?] [$($response $(($content))?)?]
                ])*),)*
                operations!([] () [] $($other_operations)*),
            ];
            calls.into_iter().flatten().collect()
        }

        impl $crate::client::Client {$(
            client_method! {
                [$(#[doc = $doc])* $name $($output)?] $args $([[$($timeout)?] $verb [$path $(, $query)?] $($body)?])*
            }
        )*}
    };
}

/// Defines `Backend` with the methods that these features declare for it, and a function that returns all their routes.
/// A trait cannot be defined in parts, so each feature's macro adds its methods and calls this one again.
macro_rules! backend {
    (features: [$($($module:ident)::+,)*] $(#[$doc:meta])* pub trait $trait:ident: $($parents:tt)*) => {
        backend! { @add [$([$($module)::+])*] [$(#[$doc])* $trait: $($parents)*] [] }

        /// Returns all routes and the access that they require.
        fn routes() -> Vec<$crate::access::Route> {
            [$($crate::endpoints::$($module)::+::routes()),*].into_iter().flatten().collect()
        }

        #[cfg(test)]
        fn operations() -> Vec<$crate::reference::operation::Operation> {
            [$($crate::endpoints::$($module)::+::operations()),*].into_iter().flatten().collect()
        }
    };
    (@add [[$($module:ident)::+] $($features:tt)*] $head:tt [$($methods:tt)*] $($more:tt)*) => {
        $crate::endpoints::$($module)::+::add_backend_methods! { [$($features)*] $head [$($methods)* $($more)*] }
    };
    (@add [] $head:tt [$($methods:tt)*] $($more:tt)*) => {
        backend_trait! { $head [] [] $($methods)* $($more)* }
    };
}

/// Defines a trait, and implements it for every [`Delegate`](crate::Delegate). Converts one method at a time, because
/// `async_trait` does not expand macros.
macro_rules! backend_trait {
    ([$(#[$doc:meta])* $trait:ident: $($parents:tt)*] [$($methods:tt)*] [$($forwarded:tt)*]) => {
        $(#[$doc])*
        #[async_trait::async_trait]
        pub trait $trait: $($parents)* { $($methods)* }

        #[doc(hidden)]
        #[diagnostic::do_not_recommend]
        #[async_trait::async_trait]
        impl<T: $crate::Delegate> $trait for T { $($forwarded)* }
    };
    (
        $head:tt $methods:tt $forwarded:tt $(#[$doc:meta])*
        fn $name:ident $args:tt -> $output:ty, unsupported: $what:literal { $($routes:tt)* } $($rest:tt)*
    ) => {
        backend_trait! {
            @method $head $methods $forwarded
            $(#[$doc])* #[allow(unused_variables, reason = "the names document the method")]
            $name $args [$output] { Err($crate::ApiError::user(concat!("this agent cannot ", $what))) } $($rest)*
        }
    };
    (
        $head:tt $methods:tt $forwarded:tt $(#[$doc:meta])*
        fn $name:ident $args:tt $(-> $output:ty)? { $($routes:tt)* } $($rest:tt)*
    ) => {
        backend_trait! { @method $head $methods $forwarded $(#[$doc])* $name $args [$($output)?]; $($rest)* }
    };
    (
        @method $head:tt [$($methods:tt)*] [$($forwarded:tt)*] $(#[$doc:meta])*
        $name:ident ($($arg:ident: $type:ty),*) [$($output:ty)?] $default:tt $($rest:tt)*
    ) => {
        backend_trait! {
            $head
            [
                $($methods)* $(#[$doc])*
                async fn $name(&self $(, $arg: $type)*) $(-> Result<$output, $crate::ApiError>)? $default
            ]
            [
                $($forwarded)*
                async fn $name(&self $(, $arg: $type)*) $(-> Result<$output, $crate::ApiError>)? {
                    self.delegate().$name($($arg),*).await
                }
            ]
            $($rest)*
        }
    };
}

/// Returns a route. Unless it has a handler, derives one from the arguments of its backend method.
macro_rules! route {
    ($call:tt GET $path:literal, $access:ident, $body:tt [$handler:expr]) => {
        $crate::access::Route::new($crate::Access::$access, $path, axum::routing::get($handler))
    };
    ($call:tt POST $path:literal, $access:ident, $body:tt [$handler:expr]) => {
        $crate::access::Route::new($crate::Access::$access, $path, axum::routing::post($handler))
    };
    (
        [$name:ident (principal: &Principal, request: $type:ty, input: Frames)] POST $path:literal, $access:ident, [] []
    ) => {{
        let handler = $crate::handler::sessions::session::<$type>(
            |request| &request.app,
            |backend, principal, request, input| backend.$name(principal, request, input),
        );
        $crate::access::Route::new($crate::Access::$access, $path, handler)
    }};
    ([$name:ident $args:tt] $verb:ident $path:literal, $access:ident, $body:tt []) => {
        route!([] $verb $path, $access, [] [
            async |cx: $crate::handler::RequestContext, _path: $crate::handler::PathParams, _body: axum::body::Body| {
                call_backend!([cx _path _body $name] $body $args).await.map(axum::Json)
            }
        ])
    };
}

/// Calls a backend method, and takes one argument after the other from the request.
macro_rules! call_backend {
    ([$cx:ident $path:ident $body:ident $name:ident] [] () $($done:tt)*) => {
        $cx.backend.$name($($done)*)
    };
    ([$cx:ident $($names:ident)*] $wrapper:tt (principal: &Principal $(, $($rest:tt)*)?)) => {
        call_backend!([$cx $($names)*] $wrapper ($($($rest)*)?) &$cx.principal,)
    };
    ([$cx:ident $path:ident $body:ident $name:ident] [$wrapper:ident] ($field:ident: &$type:ty) $($done:tt)*) => {
        $cx.backend.$name($($done)* &$crate::handler::bodies::read::<$wrapper>($body).await?.$field)
    };
    ([$cx:ident $path:ident $($names:ident)*] $wrapper:tt ($arg:ident: &$type:ty $(, $($rest:tt)*)?) $($done:tt)*) => {
        call_backend!(
            [$cx $path $($names)*] $wrapper ($($($rest)*)?)
            $($done)* &<$type as ToOwned>::Owned::from($path[stringify!($arg)].as_str()),
        )
    };
    ([$cx:ident $path:ident $body:ident $name:ident] [] ($arg:ident: $type:ty) $($done:tt)*) => {
        $cx.backend.$name($($done)* $crate::handler::bodies::read($body).await?)
    };
}

/// Defines the client's method for a backend method whose only route has a timeout.
macro_rules! client_method {
    ($head:tt $args:tt $([[] $($route:tt)*])*) => {};
    ($head:tt (principal: &Principal $(, $($args:tt)*)?) $route:tt) => {
        client_method! { $head ($($($args)*)?) $route }
    };
    (
        [$(#[$doc:meta])* $name:ident $output:ty] (request: $type:ty, input: Frames)
        [[$timeout:ident] POST [$path:literal]]
    ) => {
        $(#[$doc])*
        pub async fn $name(
            &self,
            request: &$type,
            input: muster_docker::BoxStream<$crate::Frame>,
        ) -> Result<$output, $crate::client::ClientError> {
            self.open($path, request, input, $timeout).await
        }
    };
    ([$(#[$doc:meta])* $name:ident $output:ty] ($($arg:ident: $type:ty),*) [[$timeout:ident] GET $path:tt]) => {
        $(#[$doc])*
        pub async fn $name(&self $(, $arg: $type)*) -> Result<$output, $crate::client::ClientError> {
            self.get(&format!(concat! $path $(, $arg = $crate::client::escape($arg))*), $timeout).await
        }
    };
    // For POST, the path parameters are collected after the route, until only the body is left.
    ($head:tt ($field:ident: &$type:ty) [$timeout:tt POST $path:tt $wrapper:ident] $($params:tt)*) => {
        client_method! { $head (request: $wrapper) [$timeout POST $path] $($params)* }
    };
    ($head:tt ($arg:ident: &$type:ty $(, $($rest:tt)*)?) $route:tt $($params:tt)*) => {
        client_method! { $head ($($($rest)*)?) $route $($params)* $arg: &$type, }
    };
    (
        [$(#[$doc:meta])* $name:ident $output:ty] ($($body:ident: $body_type:ty)?) [[$timeout:ident] POST $path:tt]
        $($arg:ident: $type:ty,)*
    ) => {
        $(#[$doc])*
        pub async fn $name(
            &self $(, $arg: $type)* $(, $body: &$body_type)?
        ) -> Result<$output, $crate::client::ClientError> {
            self.post(&format!(concat! $path $(, $arg = $crate::client::escape($arg))*), &($($body)?), $timeout).await
        }
    };
}

/// Describes the routes of a backend method. What a route does not declare comes from the method.
#[cfg(test)]
macro_rules! operations {
    (@doc [] [$($line:literal)+]) => { concat!($($line),+) };
    (@doc [$($line:literal)+] $method:tt) => { concat!($($line),+) };

    (@request [[$($kind:ident $(($type:ty))?),*]] $args:tt) => {
        &[$($crate::reference::operation::Request::$kind $((|schemas| schemas.subschema_for::<$type>()))?),*]
    };
    (@request [] ($arg:ident: &$type:ty $(, $($rest:tt)*)?)) => { operations!(@request [] ($($($rest)*)?)) };
    (@request [] (request: $type:ty, input: Frames)) => { operations!(@request [[Console($type), Frames]] ()) };
    (@request [] ($($arg:ident: $type:ty)?)) => { operations!(@request [[$(Json($type))?]] ()) };

    (@response [$kind:ident $(($type:ty))?] $($method:tt)*) => {
        $crate::reference::operation::Response::$kind $((|schemas| schemas.subschema_for::<$type>()))?
    };
    (@response [] (principal: &Principal, request: $type:ty, input: Frames) $output:tt) => {
        operations!(@response [Frames])
    };
    (@response [] $args:tt [$output:ty]) => { operations!(@response [Json($output)]) };

    ($doc:tt $args:tt $output:tt $([$verb:ident $path:literal $access:ident $own:tt $request:tt $response:tt])*) => {
        vec![$($crate::reference::operation::Operation {
            module: module_path!().trim_start_matches("muster_api::endpoints::"),
            method: stringify!($verb),
            path: $path,
            access: $crate::reference::operation::access_name($crate::Access::$access),
            doc: operations!(@doc $own $doc),
            request: operations!(@request $request $args),
            response: operations!(@response $response $args $output),
        }),*]
    };
}
