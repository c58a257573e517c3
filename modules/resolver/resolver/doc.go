// Command resolver provides DNS names for the nodes of a mesh. For example, n2.mesh and *.n2.mesh resolve to node n2;
// resolving only assigned modules would require sending every assignment to every node. The answer is n2's private
// address if both n2 and the local node are on the private network. Queries for other names are forwarded to the
// machine's name servers.
//
// Containers do not see the machine's /etc/hosts. The resolver therefore listens on a link-local address that it adds
// to the loopback interface. The address is the same on every node, and routes to the local machine from any
// container network. Containers opt in, because changing DNS for all would recreate every container when the module
// networking is assigned.
//
// The machine's own lookups keep working if the resolver crashes. The machine still uses its usual name servers, and
// reads node names from a marked block in /etc/hosts. Replacing /etc/resolv.conf would make every lookup depend on
// the resolver, including those needed to repair it.
package main
