// Package network groups the code that carries and filters traffic on a machine. It has no code of its own.
//
//   - ingress is the reverse proxy that serves routes. Its controller is reconcile/internal/network/routing.
//   - firewall reads and adapts a node's firewall, and dnscheck reports whether a name leads to an ingress.
//   - listen, httpconn and failover are the servers' and clients' common connection code.
package network
