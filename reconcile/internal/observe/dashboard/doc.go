// Package dashboard serves the controller's web pages.
//
// Pages are rendered with html/template. Styles, scripts and icons are embedded files with no build step, and charts
// and the graph are SVG that the server draws.
//
// # Permissions
//
// The package has no database access. A page calls API methods in process as the signed-in operator, so no route can
// exceed a role or avoid the audit log. The method system/access only decides what to hide.
//
//   - Optional parts of a page check access before they call. A refused call is audited, and a live page would repeat
//     it every second.
//   - The session cookie is not an API credential. Only the dashboard's forms need cross-site protection, which
//     [net/http.CrossOriginProtection] provides without tokens.
//   - The content security policy allows no inline script or style, as a second defence behind the templates'
//     escaping. Proportions, such as a meter's, are therefore SVG attributes.
//
// # Live updates
//
// A page's URL is also its event stream (stream.go). The server authenticates again, renders the page again, and
// sends it if it differs. The browser patches the document in place, pairing elements by ID, so that focus, typed
// text and scroll positions survive.
//
// Rendering on events would miss changes that publish none, such as resource use and a node becoming unreachable.
// Polling needs no invalidation and no second rendering path. Its cost is bounded: a stream waits 20 times as long as
// its last render took, between one and five seconds, and hidden tabs disconnect.
//
// A plan must not change while it is being read, so its page has a stream that only watches the session and the
// permission.
//
// The terminal's page has no live updates. Its URL is also its WebSocket (terminal_socket.go), and package screen emulates it.
//
// # Plans
//
// action.go ties each change to the plan that the operator saw. The form carries a hash of the plan's steps and of
// what they depend on. Confirming plans again, and applies only if the hashes match. A release is identified by the
// API's own plan hash instead of its steps, and that hash is checked again in the transaction that starts it.
// A push likewise sends each node's hash, and is refused as a whole if one has changed.
//
// The form also carries a random token, and the controller remembers each token's result for an hour. API idempotency
// keys do not suffice: starting a release accepts none. Another controller does
// not know the token. There, a repeated build or release is stale because its hash covers the module's newest one,
// but a repeated restart runs again.
//
// # Forms and operations
//
// An action with a form (form.go) posts it to get its plan, so no input is in a URL. The plan's page carries the input to the
// confirmation encrypted under the session's key (form_seal.go), which works on any controller and stores nothing. The server
// never fills in a secret field again, but the browser does for a pasted file (pasted.js).
//
// Before it shows such a plan, the dashboard makes the plan's call in a transaction that it rolls back (rehearse.go). A form thus
// refuses what the API would, without a copy of its rules.
//
// Every confirmation starts something that the controller stores: a build, a release, a push or an operation. The progress pages
// (operation.go, progress.go, push.go) only read it, so they work on any controller and in any session.
//
// # Checking a change
//
// `make lint` type-checks the scripts against their JSDoc comments. The access and escaping tests walk the routing
// table, so they cover a new route. To save a screenshot of every page, at both widths and in both themes:
//
//	PACKAGES=./reconcile/internal/observe/dashboard scripts/test -run Browser -screenshots /tmp
//
// # Limits
//
// The logs tab merges up to 10 replicas and retains 1,000 lines. The graph draws up to 8 columns of 12 boxes, and lists
// every module below them.
package dashboard
