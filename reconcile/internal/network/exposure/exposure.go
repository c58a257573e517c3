// Package exposure makes `mesh doctor` report the database connections without TLS, which an upgrade cannot change without deploying
// their applications.
package exposure

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Extension returns the extension for the controller to register.
func Extension() extension.Extension {
	return extension.Extension{
		Name: "exposure", Requires: []string{"inventory"},
		SelfCheck: func(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
			mesh, err := inventory.Mesh(ctx, c.Store)
			if err != nil {
				return nil, err
			}
			return check(mesh), nil
		},
	}
}

func check(mesh compose.Mesh) (findings []api.Finding) {
	mesh = mesh.Indexed()
	for _, a := range mesh.Assignments {
		if a.Module != "postgres" {
			continue
		}
		manifest, _ := mesh.Manifest(a)
		isOwn := slices.Contains(manifest.Document.Claims, schema.Claim{Role: "database-server"}) // another module can have the name
		if settings, err := mesh.Settings(a); err == nil && isOwn && settings["tls"] != "required" {
			findings = append(findings, describePlaintextServer(mesh, a, settings))
		}
	}
	return findings
}

// describePlaintextServer returns a fix that moves the consumers to TLS before it rejects plaintext.
func describePlaintextServer(mesh compose.Mesh, server compose.Assignment, settings map[string]string) api.Finding {
	message := "postgres on " + server.Node + " accepts connections without TLS"
	setTLS := "mesh assign postgres --node " + server.Node + " --set tls="
	var fix []string
	switch tls, isDeclared := settings["tls"]; {
	case !isDeclared && server.Pinned != nil:
		fix = []string{"mesh build postgres", setTLS + "on --latest", hint.ReleaseBuild(server.Module)}
	case !isDeclared:
		fix = []string{"mesh build postgres", setTLS + "on", hint.ReleaseBuild(server.Module)}
	case tls != "on":
		fix = []string{setTLS + "on", hint.ReleaseBuild(server.Module)}
	}
	if consumers := consumersOf(mesh, server); len(consumers) > 0 {
		message += ". The fix restarts " + strings.Join(consumers, ", ") + ", but not the server. It keeps their deployed builds, " +
			"and sets PGSSLMODE, PGSSLROOTCERT and NODE_EXTRA_CA_CERTS, which also affect their other connections: see docs/guides/databases.md"
		for _, module := range consumers {
			fix = append(fix, hint.Apply(module))
		}
	}
	return warning("exposure.postgres", message, append(fix, setTLS+"required", hint.ReleaseBuild(server.Module)))
}

func consumersOf(mesh compose.Mesh, server compose.Assignment) []string {
	nodes, consumers := map[string]bool{}, map[string]bool{}
	for _, a := range mesh.Assignments {
		manifest, _ := mesh.Manifest(a)
		if slices.ContainsFunc(manifest.Document.Requires, func(r schema.Requirement) bool { return r.Name == "postgresql" }) {
			nodes[a.Node] = true
		}
	}
	for node := range nodes {
		for _, placed := range compose.Resolve(mesh, node).Modules {
			if b := placed.Bindings["postgresql"]; b.Module == server.Module && b.Node == server.Node {
				consumers[placed.Assignment.Module] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(consumers))
}

func warning(name, message string, commands []string) api.Finding {
	return api.Finding{Check: name, Severity: extension.SeverityWarning, Message: message, Fix: strings.Join(commands, " && ")}
}
