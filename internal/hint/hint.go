// Package hint writes the commands that messages advise for a change to one module. A plain mesh deploy would also release
// the newest commit or the working directory, and mesh push the pending changes of the node's other modules.
package hint

// Apply returns the command that releases a module's pending config, secrets, settings and placement, and no new code.
func Apply(module string) string { return "mesh deploy " + module + " --keep-build" }

// ReleaseBuild returns the command that also releases the module's last or pinned build. It builds nothing.
func ReleaseBuild(module string) string { return "mesh deploy " + module + " --no-build" }

// RemoveReplicas returns the command that removes a module from all its nodes. [Apply] would give it a new replica.
func RemoveReplicas(module string) string { return Apply(module) + " --replicas 0" }
