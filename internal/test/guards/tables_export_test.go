package guards

import (
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// exportedTables lists the tables behind each field of mesh.json.
var exportedTables = map[string]string{
	"repositories":      `catalogue.repositories`,
	"environments":      `catalogue.repositories`,
	"nodes":             `nodes`,
	"assignments":       `assignments`,
	"placements":        `reservations`,
	"suspended":         `suspended_modules`,
	"pools":             `pools`,
	"quotas":            `quotas`,
	"shares":            `database_shares`,
	"shared-hosts":      `shared_hosts`,
	"default-domain":    `default_domain`,
	"domains":           `domains`,
	"stopped":           `stopped_modules`,
	"counts":            `container_counts`,
	"acme":              `acme_account`,
	"config":            `configs current_configs`,
	"env-files":         `applied_state`,
	"secrets":           `secrets shared_secrets`,
	"passwords":         `route_passwords`,
	"allowed-addresses": `route_conditions`,
	"forward-auth":      `route_conditions`,
	"paths":             `path_rules`,
	"grants":            `module_grants`,
	"trust":             `image_signers`,
	"mirrors":           `registry_mirrors`,
	"webhooks":          `webhooks`,
	"ssh-access":        `node_ssh_access`,
	"roles":             `roles`,
	"operators":         `operators grants`,
	"groups":            `group_grants`,
	"backup":            `backup_settings backup_exemptions`,
}

// omittedTables lists the other tables, by the reason why mesh.json leaves them out.
var omittedTables = map[string]string{
	"credentials, and settings that need one": `catalogue.recipients catalogue.secrets catalogue.sealed recovery_key builders signing_keys
		registry_logins build_secrets ingress_certificates signin_links sessions signin_settings
		oidc_identities signin_passwords invitations accounts token_revocations credentials
		kept_secrets logins pushed_logins shared_secret_copies config_copies member_grants
		issued_generations machines key_changes key_updates`,
	"where data lives": `databases data_homes handovers data_generations superseded_databases vacated_nodes registries
		backups backup_lists restore_points backup_versions backup_sources reported_points
		environment_points removed_data`,
	"how one installation is reached and run": `installation foundation_resources endpoints private_network exposed_services open_ports
		allowed_sources catalogue.git_servers required_plugins plugin_migrations legacy_defaults
		legacy_plaintext numbered_redis_urls unchecked_modules controller_protocol`,
	"temporary measures, which no apply may end": `cordoned_nodes drained_assignments suspended_nodes mesh_tenant_states module_holds
		rejected_versions kept_versions sandboxes`,
	"sources, and what was built from them": `catalogue.sources catalogue.mesh_files catalogue.commits catalogue.snapshots
		catalogue.snapshot_parts catalogue.snapshot_versions catalogue.generated_files catalogue.release_tags manifests
		manifest_documents upstreams toolchain_images broken_modules`,
	"derived from the rest": `atoms allocations bookings module_tenants node_state declarations replicas parts node_parts
		authz_projection
		group_members routes retained_routes route_handovers last_protections protected_routes admissions unneeded job_schedules`,
	"observations": `catalogue.instances catalogue.hooks node_capacity node_image_cache capacity_usage
		usage_published gpu_faults webhook_problems failing_checks fleet_drift started_controllers
		usage_history module_history module_history_progress disk_levels ingresses failing_modules
		reports refused_messages speakers node_health`,
	"work and its history": `catalogue.changes catalogue.ref_reads audit_chain audit_checkpoints audit_records epochs builds
		mig_changes deferred_pushes commands webhook_deliveries outbox cursors idempotency restores
		restore_hooks backup_runs recovery due_backups automatic_attempts job_runs machine_uses
		operations tenant_deletions releases acme_orders command_batches batch_approvals
		registry_copies retentions retention_items rollouts rollout_nodes work leases lease_expiry
		workers`,
}

func TestEachTableIsExportedOrOmittedWithAReason(t *testing.T) {
	t.Parallel()
	found := map[string]bool{}
	for _, list := range []map[string]string{exportedTables, omittedTables} {
		for _, tables := range list {
			for table := range strings.FieldsSeq(tables) {
				found[sqlText{}.qualifyWithSchema(table)] = false
			}
		}
	}
	createTable := compileSQLPatterns(`(?i)CREATE (?:UNLOGGED )?TABLE <name>`)
	for _, text := range readSQL(t, os.DirFS(".")) {
		if !strings.Contains(text.file, "/migrations/") || strings.HasPrefix(text.file, "examples/") {
			continue
		}
		for _, table := range text.findDatabaseObjectNames(createTable) {
			if _, listed := found[table]; !listed {
				t.Errorf("%s creates %s; export it in reconcile/internal/workflows/state, or add it to omittedTables", text.file, table)
			}
			found[table] = true
		}
	}
	for table, exists := range found {
		if !exists {
			t.Errorf("%s is listed, but no migration creates it", table)
		}
	}
	var fields []string
	for field := range reflect.TypeFor[schema.Mesh]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "schema" {
			fields = append(fields, name)
		}
	}
	slices.Sort(fields)
	if listed := slices.Sorted(maps.Keys(exportedTables)); !slices.Equal(listed, fields) {
		t.Errorf("exportedTables has the fields %q, want %q", listed, fields)
	}
}
