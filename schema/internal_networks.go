package schema

import "strings"

// InternalNetworkSuffix ends the name of a network that has no route to other machines. It is part of the name, so an
// internal network never shares its containers with an open one.
const InternalNetworkSuffix = ":internal"

// IsInternalNetwork reports whether an entry of [Resource.Networks] names an internal network.
func IsInternalNetwork(name string) bool { return strings.HasSuffix(name, InternalNetworkSuffix) }

// HasOnlyInternalNetworks reports whether a container can neither connect to other machines nor publish a port.
func (r Resource) HasOnlyInternalNetworks() bool {
	for _, name := range r.Networks {
		if !IsInternalNetwork(name) {
			return false
		}
	}
	return len(r.Networks) > 0
}
