// Package data groups the controller's code that keeps data safe.
//
//   - backup writes and loads the mesh's own state.
//   - appbackup backs up, restores and moves the data of modules, and recovers them with a lost mesh.
package data
