package extension

// Profile is an operating system that `mesh machine install --profile EXTENSION/NAME` writes to a machine.
type Profile struct {
	Name string
	// Image is a container image in the mesh's registry, as registry.mesh/REPOSITORY@DIGEST, with one raw or qcow2 file
	// in /disk. Registry cleanup keeps it.
	Image     string
	CloudInit string            // user data
	Labels    map[string]string // of the new node
	Steps     []string          // IDs of [Step] parts, in the order in which they run
}

func (h *Host) collectProfiles() map[string]Profile {
	all := map[string]Profile{}
	for _, e := range h.extensions {
		for _, profile := range e.Profiles {
			all[e.Name+"/"+profile.Name] = profile
		}
	}
	return all
}
