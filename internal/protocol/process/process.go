// Package process defines how a build tells hosts that a container or job is a process of a module with a Procfile.
//
// The mark is a variable, which controllers and hosts of every release accept. A new field would have to be withheld from an older
// host, and would replace its containers once that host was upgraded.
package process

import "github.com/mesh-control/mesh/schema"

const (
	// Variable holds the ID that the container or job has in its module.
	Variable = "MESH_PROCESS"
	// MainID is the ID of the container that runs the main process.
	MainID = "server"
)

// IsWorker reports whether r is a further process that declares no way to be called.
func IsWorker(r schema.Resource) bool {
	id := r.Env[Variable]
	return id != "" && id != MainID && len(r.Routes)+len(r.Ports) == 0
}

// Supervised returns the entrypoint whose programs must all get r's stop signal, or nil. It leaves out the entrypoint of a
// Dockerfile, which may have to be PID 1: a build marks a main process without an entrypoint only in a bundle.
func Supervised(r schema.Resource, imageEntrypoint []string) []string {
	switch id := r.Env[Variable]; {
	case id == MainID && len(r.Entrypoint) == 0:
		return imageEntrypoint
	case id == "" || len(r.Entrypoint) == 0 || r.Entrypoint[0] == "":
		return nil
	}
	return r.Entrypoint
}
