// Package dbcluster names the parts of the module postgres-cluster, a provider whose members share one copy of the data. The members
// run the cluster without the controller; see internal/programs/postgrescluster.
//
// # One place
//
// Records of databases, logins, generations and backups give the cluster the node [AllMembers]. Adding, losing or forgetting a member
// therefore changes no record, raises no generation and restarts no consumer. Moving a database in or out is an ordinary move, under
// an ordinary hold. Members never wait at the data gate: replication brings them up to date, and logins protect a superseded database.
//
// # Grants
//
// A grant is sealed to a key that the controller derives, and a copy to each member, so that a new member gets the existing ones. A
// copy that is sealed after its database exists forbids creating it. For an earlier copy, only the member's receipt does that.
//
// A member may have outdated grants, so a login works while a majority of the members have its grant; see internal/programs/postgres. A release
// sends grants and revocations to all members, and continues once a majority has applied them.
//
// # Connections
//
// A consumer connects to the module [Proxy] on its own node, which is added as a dependency. The commands of a backup or restore go to
// one member, and reach the leader from there.
package dbcluster

import (
	"slices"

	"github.com/mesh-control/mesh/schema"
)

const (
	// Module is the provider.
	Module = "postgres-cluster"
	// Proxy is the module that leads to the cluster's leader, and also its provision.
	Proxy = "postgres-cluster-proxy"
	// AllMembers takes the place of the provider's node. It is not a valid name for one.
	AllMembers = "*"
	// Location is the cluster as module@node.
	Location = Module + "@" + AllMembers
	// MinMembers is the smallest cluster that survives the loss of a member.
	MinMembers = 3
	// DeployCommand creates the cluster, or completes it.
	DeployCommand = "mesh deploy " + Module + " --replicas 3"
)

// Is reports whether a manifest is the cluster's. A user's module may have had the name first.
func Is(document schema.Manifest) bool {
	return document.Module == Module && slices.ContainsFunc(document.Requires, func(r schema.Requirement) bool { return r.Name == Proxy })
}

// IsMember reports whether a declaration has the cluster, running or stopped.
func IsMember(d schema.Declaration) bool { return d.Modules[Module] != "" && d.Modules[Proxy] != "" }

// Spare returns how many of a number of members may fail without stopping the cluster.
func Spare(members int) int { return max(0, members-1) / 2 }

// Argument returns a provider, given as module@node, as an operator would type it.
func Argument(provider string) string {
	if provider == Location {
		return Module
	}
	return provider
}
