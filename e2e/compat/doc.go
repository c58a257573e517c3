// Package compat tests this checkout against the releases. The tests have the build tag "compat", and are selected by name:
//
//   - TestReleased* compare files of the releases with this checkout. They need no mesh, and compile no release, except to record the
//     data of a new one for package released.
//   - TestPreviousRelease* install the previous release on lab machines, and upgrade it.
//
// A test with any other name belongs to no stage.
package compat
