// Package iam is the extension that implements role-based access control.
//
// An operator is a person or program with a token. A permission is a pattern that matches action names. An
// operator's own permissions apply everywhere. Permissions granted through a role can be limited to a scope:
// one resource, tenant or label. An action on several resources needs permission for each.
//
// A member is an operator who signs in through an identity provider. Its grants are derived from the roles that
// are mapped to its groups, so permission checks treat it like any other operator.
//
// Permission checks use a stored copy of each resource's tenant and labels, called the authorisation
// projection. Each extension updates the copy for its own resources, and a reconciler repairs it.
//
// Permissions are not cached. Each call costs one extra indexed read, plus a lookup for each label, tenant or
// environment, and a revocation takes effect immediately on every controller. An environment's modules are looked up
// on each check instead of being stored, so a role covers a new module at once.
//
// A list method admits a caller with a limited role only if it is marked Filtered, and then receives the resources
// that the caller may read. A new method therefore refuses such callers until it filters. One test calls every method
// as a limited user and looks for other modules' names. Another requires that a method which names a module admits
// that module's administrator, or is listed with the reason why it does not.
//
// For a limited operator, other modules stay unnamed even in a plan, where a provider appears as "a dependency". Logs
// and a host's errors about its modules are shown unchanged. "mesh behind" omits nodes that wait only for a changed
// secret.
//
// If an upgrade adds a built-in role with the name of a custom one, such as metrics-scraper, the custom role stays in
// effect until it is removed, and "mesh monitoring init" grants it.
package iam
