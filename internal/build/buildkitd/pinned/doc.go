// Package pinned compiles the release of BuildKit that Mesh uses, once per machine.
//
// The daemon links about 200 modules that Mesh does not need, so it has its own go.mod and go.sum: buildkit.mod and
// buildkit.sum. To update BuildKit:
//
//  1. Copy those files to an empty directory as go.mod and go.sum.
//  2. Run `go get github.com/moby/buildkit@VERSION` and `go mod tidy` there, and copy both files back.
//  3. Set the version in [Version], the root go.mod and modules/builder/module.json. A test checks that they agree.
//
// Keep shared dependencies at the versions in the root go.mod, so that Go compiles them once.
package pinned
