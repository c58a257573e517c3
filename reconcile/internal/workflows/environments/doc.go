// Package environments acts on what the catalogue finds in repositories. It builds and deploys new commits where
// an operator has asked for that, and removes the modules and data of removed environments.
//
// Policies and removal call the same API as an operator, so they are audited. Each step can be repeated after a
// crash. Deletion starts with a flag on the environment's row, so a returning branch gets all of its data or waits
// for a new environment.
//
// # Environments and their modules
//
//   - An environment's module is an ordinary module with another name. Databases, volumes, secrets, releases and
//     permissions are already per module. The builder records the environment in the manifest, and the controller
//     checks that against its own job.
//   - A name never moves into or out of an environment, even after its source is removed, because the data belongs to
//     the name. Only deleting an environment's data frees its names. The prefix preview- keeps a branch from taking
//     the name staging or the host www.
//   - Environments and preview rules are rows of catalogue.repositories, so they reuse polling, backoff and error
//     reporting. Their url is "NAME of URL", which an older catalogue cannot fetch and register as production.
//   - A port's "host": "${port}" is stored as "host-setting". An older controller ignores an unknown field, but fails
//     on a string in place of a number.
//
// Package isolation decides what these modules may use.
package environments
