// Package machines groups the controller's code that adds machines to a mesh. Nodes and their tokens are in the public package
// inventory.
//
//   - baremetal installs, erases and powers physical machines, and cloudjoin writes the user data that joins a rented one.
//   - controlplane adds nodes to the control plane and removes them.
//   - sandboxes hands out disposable copies of virtual machines.
package machines
