package events

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// builtInTypes lists the events that Mesh publishes. A test compares it with the manual's table.
var builtInTypes = strings.Fields(`
	audit.sealed backup.ahead backup.failed backup.skipped backup.succeeded backup.superseded batch.approved batch.cancelled batch.created
	batch.expired build.failed build.published build.recovered certificate.failed certificate.issued check.failing check.recovered
	database.opened disk.full disk.low disk.recovered environment.deleted gpu.cleared gpu.withdrawn job.failed job.skipped job.succeeded
	machine.changed machine.erasing module.failing module.recovered module.started module.stopped node.cloned node.drifted node.failing
	node.heard node.pushed node.recovered node.settled node.silent node.ssh node.ssh-access registry.moved release.failed release.held
	release.rolled-back release.started release.succeeded replica.moved reservation.booked reservation.bound reservation.ended
	reservation.pending resource.console resource.copy resource.exec resource.port-forward resource.repaired resource.restart resource.ssh
	rollout.cancelled rollout.done rollout.paused rollout.resumed rollout.started sandbox.deleted sandbox.ready ssh.signed stream.closed
	tenant.deleted tenant.resumed tenant.suspended tenant.torn-down usage.recorded volume.remove
`)

// pluginRegistry is implemented by the host's [extension.Registry].
type pluginRegistry interface{ PluginIDs() []string }

// checkTypes refuses a pattern that can select no event. Plugins declare no types, so theirs are known by the plugin's ID, or from the log.
func checkTypes(ctx context.Context, c *extension.MethodContext, patterns []string) error {
	for _, pattern := range patterns {
		matches := func(name string) bool { return matchesEventType([]string{pattern}, name) }
		owner, _, _ := strings.Cut(pattern, ".")
		if slices.ContainsFunc(builtInTypes, matches) || slices.Contains(c.Registry.(pluginRegistry).PluginIDs(), owner) {
			continue
		}
		var logged []string
		if err := c.Tx.QueryRow(ctx, `SELECT ARRAY(SELECT DISTINCT type FROM mesh.outbox)`).Scan(&logged); err != nil {
			return fmt.Errorf("list the types of past events: %w", err)
		}
		if !slices.ContainsFunc(logged, matches) {
			return &api.Error{
				Code: api.CodeInvalidInput, Reason: api.ReasonInvalidField, Subject: "types",
				Message: fmt.Sprintf("no event has the type %.70q", pattern), Remedy: "choose from " + strings.Join(suggestTypes(owner), ", "),
			}
		}
	}
	return nil
}

// suggestTypes returns the types that start with a word, or else a pattern for each first word.
func suggestTypes(word string) []string {
	var types, patterns []string
	for _, name := range builtInTypes {
		first, _, _ := strings.Cut(name, ".")
		patterns = append(patterns, first+".*")
		if first == word {
			types = append(types, name)
		}
	}
	if len(types) > 0 {
		return types
	}
	return slices.Compact(patterns)
}
