package appbackup

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

func withSecrets(m *schema.Manifest) {
	m.OwnSecrets = map[string]schema.OwnSecret{"own": {Path: "/etc/own"}, "shared": {Path: "/etc/shared", Shared: true}}
}

var shopDomain = api.Domain{Module: "shop", Host: "shop.example.org"}

// newVersionedMesh returns a mesh with a backup of shop, which runs on n1 with a config, secrets and a domain.
func newVersionedMesh(t *testing.T) (m *mesh, backup string) {
	m = newEmptyMesh(t)
	m.record(application("shop", "1", withVolume, withJobs, withSecrets))
	m.setColour("red")
	do(m, api.RouteProtect, api.RouteProtectIn{Target: "shop", User: "team", Password: "a long password"})
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return inventory.AddDomain(ctx, m.Context(), tx, shopDomain)
	})
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	return m, m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], api.RunSucceeded).ID
}

func (m *mesh) setColour(colour string) {
	do(m, api.ConfigChange, api.ConfigChangeIn{Module: "shop", Set: map[string]string{"COLOUR": colour}, Plain: true})
}

// shopVersion is what a replica runs with.
type shopVersion struct{ build, colour, own, shared, domains string }

func (m *mesh) shopOn(node string) shopVersion { return m.versionOn("shop", node) }

func (m *mesh) versionOn(module, node string) (v shopVersion) {
	resources := m.hosts[node].running.ResourcesOf(module)
	if server := container(resources); server != nil {
		v.build, v.colour = server.Env["VERSION"], server.Env["COLOUR"]
	}
	for _, r := range resources {
		if field := map[string]*string{"/etc/own": &v.own, "/etc/shared": &v.shared}[r.Path]; field != nil {
			value, err := pki.Open(m.hosts[node].sealingKey, *r.Sealed)
			m.check(err)
			*field = string(value)
		}
	}
	v.domains = fmt.Sprint(do(m, api.DomainList, api.None{}).Domains)
	return v
}

func (m *mesh) wantShop(when, node string, want shopVersion) {
	m.t.Helper()
	if got := m.shopOn(node); got != want || got.own == "" || got.shared == "" || got.colour == "" {
		m.t.Errorf("%s, shop runs with %+v, want %+v", when, got, want)
	}
}

func TestRestoreWithVersionIsAtomicAndCanBeUndone(t *testing.T) {
	m, backup := newVersionedMesh(t)
	first := m.shopOn("n1")
	m.inTx(func(ctx context.Context, tx pgx.Tx) error { return secrets.DeleteModule(ctx, tx, "shop") })
	m.record(application("shop", "2", withVolume, withJobs, withSecrets))
	m.setColour("blue")
	do(m, api.DomainRemove, shopDomain)
	m.release(api.ReleaseIn{Module: "shop"})
	m.pushBehind() // the nodes without modules
	m.settle()
	second := m.shopOn("n1")
	if second.own == first.own || second.shared == first.shared {
		t.Fatalf("second version = %+v, want other secrets than %+v", second, first)
	}

	in := restoreOf(backup)
	in.WithVersion, m.broken, m.log = true, "n1 start shop", nil
	m.wantEnd(do(m, api.BackupRestore, in), api.RunFailed)
	m.wantShop("after a failed restore", "n1", second)
	if pushed := m.pushBehind(); len(pushed) > 0 {
		t.Fatalf("pushed after a failed restore = %+v, want no node to be behind", pushed)
	}

	restorer := m.As(extension.Caller{Name: "restorer", Actions: []string{api.BackupRestore.Action}})
	if _, err := api.BackupRestore.Do(t.Context(), restorer, in); !strings.Contains(fmt.Sprint(err), api.ReleaseStart.Action) {
		t.Errorf("error without the permission to deploy = %v, want it named", err)
	}
	m.setColour("undeployed")
	restored := m.wantEnd(do(m, api.BackupRestore, in), api.RunSucceeded)
	m.wantShop("after the restore", "n1", first)
	if log := strings.Join(m.log, ", "); strings.Contains(log, "migrate") {
		t.Errorf("the hosts did %s, want no release job", log)
	}
	if pushed := m.pushBehind(); len(pushed) > 0 {
		t.Fatalf("pushed after the restore = %+v, want no node to be behind", pushed)
	}
	m.setColour("green")
	m.release(api.ReleaseIn{Module: "shop", KeepBuild: true})
	first.colour = "green"
	m.wantShop("after a change of the config", "n1", first)

	in.Backup, second.domains = restored.RestorePoint, first.domains
	m.wantEnd(do(m, api.BackupRestore, in), api.RunSucceeded)
	m.wantShop("after the undo", "n1", second)
	if got := do(m, api.ConfigList, api.ConfigRef{Module: "shop"}).Variables[0].Value; got != "undeployed" {
		t.Errorf("config for the next deploy after the undo = %q, want undeployed", got)
	}

	partial := restoreOf(backup)
	partial.Only, partial.DryRun = api.OnlyDatabase, true
	if got := do(m, api.BackupRestore, partial).Message; strings.Count(got, "keeps its present value") != 2 {
		t.Errorf("warning of a partial restore = %q, want both secrets to stay", got)
	}
	m.wantEnd(do(m, api.BackupRestore, restoreOf(backup)), api.RunSucceeded, "another value of secret shared")
	second.own, second.shared = first.own, first.shared
	m.wantShop("after a restore of only the data", "n1", second)
}

func TestLongRestoreRecreatesARemovedModuleFromTheTarget(t *testing.T) {
	m, backup := newVersionedMesh(t)
	want, shop := m.shopOn("n1"), api.BackupModuleIn{Module: "shop"}
	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	m.exec(`DELETE FROM mesh.backup_lists`)
	m.inTx(func(ctx context.Context, tx pgx.Tx) error { return eraseVersions(ctx, tx, "shop") })

	object := slices.Collect(maps.Keys(m.records))[0]
	m.records[object][20] ^= 1
	m.finish(do(m, api.BackupScan, shop))
	wantError(m, api.BackupRestore, restoreOf(backup), "has only the data")
	m.records[object][20] ^= 1
	scan := do(m, api.BackupScan, shop)
	m.runController()
	if got := m.requestObject(http.MethodPut, object, m.records[object]).Code; got != http.StatusUnauthorized {
		t.Errorf("status with the ticket of an earlier step = %d, want 401", got)
	}
	m.finish(scan)

	m.registryLost, m.serving, m.log = true, true, nil
	m.wantRun(do(m, api.BackupRestore, restoreOf(backup)), "", `n1 restore.version, n2 restore.stage, n1 restore.stage,
		n2 restore.swap, n1 restore.swap, n1 start shop, n2 restore.commit, n1 restore.commit`)
	m.wantShop("after the restore", "n1", want)
	m.wantNoLostWrites()
	if passwords, err := inventory.RoutePasswords(t.Context(), m.Store); len(passwords) != 1 {
		t.Errorf("route passwords = %+v, %v; want that of shop", passwords, err)
	}

	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	m.broken = "n1 restore.stage"
	m.wantEnd(do(m, api.BackupRestore, restoreOf(backup)), api.RunFailed, "shop is stopped without its data")
	start := api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}
	wantError(m, api.ReleaseStart, start, "shop")
	m.wantEnd(do(m, api.BackupRestore, restoreOf(backup)), api.RunSucceeded)
	m.release(start)
	m.wantShop("after the repeated restore", "n1", want)
}

func TestSecretsFollowTheDataToAnotherNode(t *testing.T) {
	m, backup := newVersionedMesh(t)
	want := m.shopOn("n1")
	move := api.MoveIn{Module: "shop", To: "n3"}
	wantError(m, api.BackupMove, move, "secret own, which n3 cannot open")
	rehearsal := move
	rehearsal.DryRun = true
	var err error
	move.Secrets, err = apiclient.Reseal(recoveryKey, "shop", do(m, api.BackupMove, rehearsal).Secrets)
	m.check(err)
	m.wantEnd(do(m, api.BackupMove, move), api.RunSucceeded)
	m.wantShop("after the move", "n3", want)

	restore := restoreOf(backup)
	restore.DryRun = true
	if got := do(m, api.BackupRestore, restore).Secrets; len(got) > 0 {
		t.Errorf("secrets to seal for a restore on n3 = %+v, want none, because it has the value", got)
	}
	restore.To, restore.DryRun = "n4", false
	wantError(m, api.BackupRestore, restore, "secret own, which n4 cannot open")
	restore.NewSecrets = true
	m.wantEnd(do(m, api.BackupRestore, restore), api.RunSucceeded, "secret own is not restored on n4")
}

func TestBackupWithoutItsSecretsIsReportedAndExpiresNothing(t *testing.T) {
	m, _ := newVersionedMesh(t)
	m.broken = "n1 backup.escrow"
	const gap = "encrypt the secrets to the recovery key on n1: it is broken"
	m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], api.RunSucceeded, gap)
	m.wantFindings("backup.uncovered: the last backup of shop is incomplete: " + gap)
	if m.keep.Last <= maxKept {
		t.Errorf("retention = %+v, want all backups kept", m.keep)
	}
}

func TestRestoreWithVersionKeepsADirectoryThatItsPointLacks(t *testing.T) {
	swap := step{Action: command.RestoreSwap.Name, Node: "n1", Parts: []api.BackupPart{{Kind: api.PartPath, Name: "/srv/old"}}}
	r := &run{Module: "shop", Request: &request{}, Plan: []step{swap}}
	for deployed, want := range map[string]bool{"/srv/old": false, "/srv/new": true} {
		manifest := application("shop", "2")
		manifest.Resources[0].Mounts = []schema.Mount{{Source: deployed, Target: "/data"}}
		p := planner{Deployed: map[string]map[string]schema.Manifest{"shop": {"n1": manifest}}}
		if got := p.replacesUnsavedPath(r); got != want {
			t.Errorf("with %s deployed, replacesUnsavedPath = %t, want %t", deployed, got, want)
		}
	}
}
