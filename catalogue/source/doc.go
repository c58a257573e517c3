// Package source reads repositories for the catalogue: it resolves a ref and finds every
// module.json in its commit.
//
// It wraps [git.Client], which makes one shallow fetch without a checkout and keeps the objects in
// memory unless they are large. Local repositories are read in place. Errors are of type
// [*git.Error].
//
// The metrics mesh_git_ls_remote_total and mesh_git_fetch_total count both operations. A new commit
// costs one of each, regardless of the number of modules in the repository.
package source
