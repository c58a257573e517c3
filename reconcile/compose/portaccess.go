package compose

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/internal/protocol/portaccess"
	"github.com/mesh-control/mesh/schema"
)

// A host closes the TCP ports of these modules, and of a container with this variable, without a label.
var serverModules = []string{"registry", "postgres", "mesh-mysql", "mesh-redis", "postgres-cluster", "broker", "postgres-cluster-proxy"}

const databaseToolVariable = "MESH_DATABASE_TOOL"

// withPortAccess returns an expanded resource with the labels that specify who may reach its ports. declared has the same ports
// before their expansion.
func withPortAccess(module string, r schema.Resource, declared []schema.Port) schema.Resource {
	var access portaccess.Ports
	isServer := slices.Contains(serverModules, module) || r.Env[databaseToolVariable] != ""
	for i, port := range r.Ports {
		r.Ports[i].Internal = false
		switch server := portaccess.ServerOf(port); {
		case server.Address.IsLoopback():
		case isServer && !server.UDP: // a label would restart the server
		case port.Internal, strings.Contains(declared[i].Address, "${node.private-address}"), !server.UDP && isProtectedPort(r, port.Container):
			access.Internal = append(access.Internal, server)
		default:
			access.Public = append(access.Public, server)
		}
	}
	for _, route := range r.Routes {
		server := portaccess.ServerOf(schema.Port{Container: route.Port})
		if slices.Contains(r.Networks, "host") && route.PasswordID != "" && !slices.Contains(access.Internal, server) {
			access.Internal = append(access.Internal, server)
		}
	}
	r.Labels = access.Label(r.Labels)
	return r
}

// isProtectedPort reports whether a route with a password or condition leads to a port of the container.
func isProtectedPort(r schema.Resource, port int) bool {
	return slices.ContainsFunc(r.Routes, func(route schema.Route) bool { return route.Port == port && route.PasswordID != "" })
}

// describePortAccess returns the parts of a plan's line that name a resource's public and private ports.
func describePortAccess(r schema.Resource) (parts []string) {
	access := portaccess.Of(r)
	if len(access.Public) > 0 {
		parts = append(parts, "public, if the node's firewall allows: "+portaccess.Format(access.Public...))
	}
	if len(access.Internal) > 0 {
		parts = append(parts, "private: "+portaccess.Format(access.Internal...))
	}
	return parts
}
