// Package compat tests this checkout against every release. The tests have the build tag "compat", and are
// selected by name:
//
//   - TestReleased* compare the interfaces of each release with this checkout. They need no mesh, and compile no release,
//     except to record the data of a new one for package released.
//   - *Version1 to *Version5 install a mesh of that release, and upgrade it.
//
// A test with any other name belongs to no stage.
package compat
