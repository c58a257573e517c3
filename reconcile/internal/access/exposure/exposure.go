// Package exposure makes `mesh doctor` report the servers that are more open than in a new installation, each with the
// command that tightens it.
package exposure

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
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

// instance is one of Mesh's own modules on a node.
type instance struct {
	compose.Assignment
	settings map[string]string // including defaults
}

func check(mesh compose.Mesh) []api.Finding {
	mesh = mesh.Indexed()
	// instances skips a module that has the same name as one of Mesh's, but not its characteristic setting or claim.
	instances := func(module, trait string) (found []instance) {
		for _, a := range mesh.Assignments {
			if a.Module != module {
				continue
			}
			manifest, _ := mesh.Manifest(a)
			_, declared := manifest.Document.Settings[trait]
			if settings, err := mesh.Settings(a); err == nil && (declared || slices.Contains(manifest.Document.Claims, schema.Claim{Role: trait})) {
				found = append(found, instance{a, settings})
			}
		}
		return found
	}
	controllers := instances("controller", "broker-address")
	ingresses := slices.DeleteFunc(instances(schema.IngressModule, "metrics-address"), func(i instance) bool { return i.settings["metrics-address"] == "" })
	catalogues := instances("catalogue", "serve-port")
	findings := slices.Concat(
		checkSwitch("exposure.git", "git-auth", catalogues, "serves its repositories to anyone, without TLS"),
		checkSwitch("exposure.metrics", "metrics-auth", controllers, "serves /metrics without a token. "+
			"Before you change that, give Prometheus the output of mesh monitoring scrape-config"),
		checkSwitch("exposure.metrics", "metrics-auth", catalogues, "serves /metrics to local users without a token"),
		checkSwitch("exposure.metrics", "metrics-auth", instances("builder", "metrics-port"), "serves /metrics to local users without a token"),
		checkSwitch("exposure.metrics", "metrics-auth", ingresses, "serves /metrics without a token"),
	)
	for _, consumer := range mesh.PublicPlaintext() {
		findings = append(findings, warning("exposure.plaintext", consumer.Module+": "+consumer.Message, []string{consumer.Remedy})...)
	}
	for _, server := range instances("postgres", "database-server") {
		findings = append(findings, checkPostgres(mesh, server)...)
	}
	for _, broker := range instances("broker", "message-broker") {
		findings = append(findings, checkBroker(mesh, broker, controllers)...)
	}
	return findings
}

// checkSwitch reports the instances of a module on which a boolean setting is not true.
func checkSwitch(name, setting string, instances []instance, problem string) []api.Finding {
	open := slices.DeleteFunc(slices.Clone(instances), func(i instance) bool { return i.settings[setting] == "true" })
	if len(open) == 0 {
		return nil
	}
	return warning(name, fmt.Sprintf("the %s on %s %s", open[0].Module, strings.Join(nodesOf(open), ", "), problem),
		setAndRelease(setting, "true", open...))
}

// checkPostgres reports a server that accepts plaintext. The fix moves the consumers to TLS before it rejects plaintext.
func checkPostgres(mesh compose.Mesh, server instance) []api.Finding {
	if server.settings["tls"] == "required" {
		return nil
	}
	message := "postgres on " + server.Node + " accepts connections without TLS"
	var fix []string
	if server.settings["tls"] != "on" {
		fix = append(set("tls", "on", server), hint.ReleaseBuild(server.Module))
	}
	if consumers := consumersOf(mesh, server); len(consumers) > 0 {
		message += ". The fix restarts " + strings.Join(consumers, ", ") + ", but not the server. It keeps their deployed builds, " +
			"and sets PGSSLMODE, PGSSLROOTCERT and NODE_EXTRA_CA_CERTS, which also affect their other connections: see docs/guides/databases.md"
		for _, module := range consumers {
			fix = append(fix, hint.Apply(module))
		}
	}
	return warning("exposure.postgres", message, append(fix, assign(server, "tls", "required"), hint.ReleaseBuild(server.Module)))
}

func consumersOf(mesh compose.Mesh, server instance) []string {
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

// checkBroker reports a management port that is on all interfaces. A controller on another node still needs to reach it.
func checkBroker(mesh compose.Mesh, broker instance, controllers []instance) []api.Finding {
	if address, err := netip.ParseAddr(broker.settings["management-address"]); err == nil && !address.IsUnspecified() {
		return nil
	}
	address := "127.0.0.1"
	if slices.ContainsFunc(controllers, func(c instance) bool { return c.Node != broker.Node }) {
		address = mesh.Nodes[slices.IndexFunc(mesh.Nodes, func(n compose.Node) bool { return n.Name == broker.Node })].Address
	}
	return warning("exposure.broker", "the broker on "+broker.Node+" publishes its management port on all interfaces, which ufw does not filter",
		setAndRelease("management-address", address, broker))
}

func warning(name, message string, commands []string) []api.Finding {
	return []api.Finding{{Check: name, Severity: extension.SeverityWarning, Message: message, Fix: strings.Join(commands, " && ")}}
}

// set returns the commands that change a setting of one module. They first build it if its version lacks the setting.
func set(setting, value string, instances ...instance) (commands []string) {
	if slices.ContainsFunc(instances, func(i instance) bool { return i.lacks(setting) }) {
		commands = append(commands, "mesh build "+instances[0].Module)
	}
	for _, i := range instances {
		command := assign(i, setting, value)
		if i.Pinned != nil && i.lacks(setting) {
			command += " --latest"
		}
		commands = append(commands, command)
	}
	return commands
}

func (i instance) lacks(setting string) bool {
	_, declared := i.settings[setting]
	return !declared
}

// setAndRelease releases the last build, because the deployed one may lack the setting.
func setAndRelease(setting, value string, instances ...instance) []string {
	return append(set(setting, value, instances...), hint.ReleaseBuild(instances[0].Module))
}

func assign(i instance, setting, value string) string {
	return fmt.Sprintf("mesh assign %s --node %s --set %s=%s", i.Module, i.Node, setting, value)
}

func nodesOf(instances []instance) (nodes []string) {
	for _, i := range instances {
		nodes = append(nodes, i.Node)
	}
	return nodes
}
