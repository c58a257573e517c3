// Package network groups the controller's code for traffic to modules and between nodes. It has no code of its own.
//
//   - routing configures each ingress and obtains certificates, with dns01 for DNS challenges.
//   - protection and routeconditions decide and store who may visit a route.
//   - hostnames lets a host name pass to another module in one push.
//   - admission tells hosts which machines may reach their internal ports, and endpoints which servers to fail over to.
//   - portaccess labels the ports of applications as internal or public.
//   - streams connects operators to nodes, for exec, port-forward, ssh and console.
package network
