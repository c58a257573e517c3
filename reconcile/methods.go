package reconcile

import (
	_ "embed"
	"strings"
)

// methods lists the route and action of every built-in API method. `make generate` writes it together with
// docs/reference/methods.md.
//
//go:embed methods.txt
var methods string

// iamActionsByRoute maps each built-in route to the IAM action that it requires. extension.Host checks the
// registered methods against it.
func iamActionsByRoute() map[string]string {
	table := map[string]string{}
	for line := range strings.Lines(methods) {
		if route, action, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			table[route] = action
		}
	}
	return table
}
