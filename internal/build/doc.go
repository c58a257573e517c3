// Package build groups what the builder shares with the controller and the installer. It has no code of its own.
//
//   - buildkitd runs BuildKit, and staticsite defines and serves the bundle of a static site.
//   - recipe, goflags and envbase define the inputs of a build besides its source.
//   - provenance and cosign create and verify the signatures of artifacts.
package build
