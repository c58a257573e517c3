package vm

import (
	"bytes"

	"github.com/mesh-control/mesh/schema"
)

// SameGuest reports whether two versions of a routed VM's container are the same to the guest. The guest never sees the
// routes: their ports are in the [Config], and a host name that the user data refers to is in a file.
func SameGuest(a, b schema.Resource) bool {
	if _, isVM := ConfigOf(a); !isVM || len(a.Routes) == 0 || len(b.Routes) == 0 || len(a.EnvFiles) > 0 {
		return false
	}
	a.Routes, a.After, a.Health = b.Routes, b.After, b.Health
	first, _ := schema.Canonical(a) // a parsed resource can be encoded
	second, _ := schema.Canonical(b)
	return bytes.Equal(first, second)
}
