// Package inventory is the controller extension that stores nodes and their last reports, module assignments,
// each module's current manifest, and the foundation: the resources that the installer created.
//
// An assignment is validated when it is created (capabilities, claims, settings and bindings), and again
// whenever the node's declaration is composed, because nodes and manifests change. Providers for unmet
// requirements are assigned automatically with origin "brought", and removed when nothing needs them.
//
// An assignment uses its module's newest manifest unless it is pinned. A pin set by a rollback is released
// when the next manifest is recorded.
//
// A cordoned node accepts no new assignments. A drain also removes the assignments that need not stay on the
// node, and saves them so that uncordoning can restore them.
//
// A report is accepted only from the broker account of the node it describes; others are recorded as
// rejected. Reports older than the stored one are ignored.
//
// [Mesh] loads all the data needed to bind requirements to providers.
package inventory
