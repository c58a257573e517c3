// Package launch holds the parts of `mesh launch` and `mesh deploy` that run on the operator's machine, and the repository queries
// that other commands share with them.
//
//  1. [Client.Plan] reads a directory, or has a builder read a repository or an image. It changes nothing.
//  2. [Client.Prepare] writes the generated files, and uploads any snapshot.
//  3. The caller starts [api.OperationLaunch], and the controller does the rest.
package launch
