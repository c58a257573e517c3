// Package ports defines the services that built-in extensions provide only to each other.
//
// The owner implements one of these interfaces with an unexported type, and registers that as the driver mesh/EXTENSION.
// The user of a port should require its extension.
package ports

import (
	"github.com/mesh-control/mesh/reconcile/extension"
)

func find[T any](c *extension.Context, owner string) T {
	port, found := extension.DriverOf[T](c.Registry, "mesh/"+owner)
	if !found {
		panic("the extension " + owner + " is not registered, or lacks a method of its port")
	}
	return port
}
