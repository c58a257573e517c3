// Package network groups the controller's code for traffic to modules and between nodes.
//
//   - routing configures each ingress and obtains certificates, with dns01 for DNS challenges.
//   - endpoints tells clients which servers to fail over to, and exposure reports database connections without TLS.
package network
