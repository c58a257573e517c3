// Package plan determines and validates the inputs of a module's artifacts without building them. The builder
// uses it on a cloned commit and `mesh module check` on a directory ([Local]), so both report the same
// errors. [Module.Check] finds the errors that can be detected without a compiler, container engine or
// registry.
//
// For that reason this package and package compile only read files, and link no engine or registry client.
// Dockerfiles are read with BuildKit's parser, but this package evaluates the stages itself, skipping values that
// depend on a base image's environment. A commit has neither ignored files nor empty directories, so a directory
// inside a repository is read without them.
package plan
