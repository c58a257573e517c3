// Package machines groups the controller's code that acts on machines, apart from their declarations.
//
//   - dispatch sends a host a command, such as for logs, and streams connects an operator for exec, port-forward, ssh and console.
//   - baremetal installs, erases and powers physical machines, and sandboxes hands out disposable virtual ones.
//   - controlplane adds nodes to the control plane and removes them.
package machines
