package protection

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// CheckProxyGuards returns why a deploy of a Compose module must be held back, without the reason code: a route would open pages that
// the project's own proxy restricts. It returns nil if each such route has an entry.
func (s Set) CheckProxyGuards(m Module, guards []schema.ProxyGuard) *api.Blocked {
	routes := s.Protect(m)
	var message string
	var commands []string
	for _, guard := range guards {
		for _, r := range routes {
			host := cmp.Or(r.CopyOf, r.Host)
			hostInProject := strings.TrimPrefix(host, m.Environment+".")
			if r.PasswordID != "" || slices.Contains(guard.OpenHosts, hostInProject) || !servesGuardedPages(r, guard, routes) {
				continue
			}
			if message == "" {
				message = fmt.Sprintf("it would serve %s%s to everyone, although %s restricts access in its Compose file", r.Host, guard.Path, guard.Source)
			}
			command := "mesh route protect " + m.Module
			if hostInProject == guard.Host {
				command += " --host " + host
			}
			command = strings.TrimSpace(command + " " + guard.Flags)
			if !slices.Contains(commands, command) {
				commands = append(commands, command)
			}
		}
	}
	if commands == nil {
		return nil
	}
	remedy := strings.Join(commands, " && ") + "; or, to open it, remove that restriction from the Compose file"
	return &api.Blocked{Module: m.Module, Message: message, Remedy: remedy}
}

// servesGuardedPages reports whether r, which is one of routes, gets requests at or below a guard's path.
func servesGuardedPages(r Route, guard schema.ProxyGuard, routes []Route) bool {
	if r.Container != guard.Container || r.Port == 0 {
		return false
	}
	return covers(guard.Path, r.Prefix()) || Module{Routes: routes}.serves(r, guard.Path)
}
