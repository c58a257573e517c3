package baremetal

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/mail"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
)

var r1, inspectR1 = api.MachineRef{Name: "r1"}, api.MachineInspectIn{Name: "r1"}

func TestInstallSurvivesACrashAfterEveryStep(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "")
	do(m, api.MachineInstall, installation("r1", "B"))
	var steps []string
	for range 20 {
		m.Hosts = nil
		m.Advance(time.Minute)
		m.AddController()
		m.tick()
		if steps = append(steps, m.show("r1").Operation.Step); steps[len(steps)-1] == api.MachineStepJoin {
			break
		}
		if mayBoot := len(m.table.Machines) > 0 && !m.table.Machines[0].BootUntil.IsZero(); mayBoot && len(m.ordersOf(command.MachineErase)) > 0 {
			t.Errorf("table at the step %s = %+v, want no further boot", steps[len(steps)-1], m.table)
		}
	}
	if want := []string{"image", "boot", "erase", "configure", "join"}; !slices.Equal(slices.Compact(steps), want) {
		t.Fatalf("steps = %q, want %q", steps, want)
	}
	m.join("r1", macs["r1"])
	if got := m.runTo("r1", api.MachineStepDone); got.State != api.MachineJoined || len(m.table.Machines) > 0 {
		t.Errorf("state = %s, table = %+v; want joined and an empty table", got.State, m.table)
	}
	m.wantErases(1)
	var order netboot.EraseIn
	m.check(json.Unmarshal(m.ordersOf(command.MachineErase)[0].Payload, &order))
	if want := []netboot.Disk{{Serial: "B", Size: 1 << 30, Head: "head-b"}}; !slices.Equal(order.Disks, want) || order.UUID != uuidOf(macs["r1"]) {
		t.Errorf("order = %+v, want the inspected UUID and %+v", order, want)
	}
	if parts := splitUserData(t, m.seed["user-data"]); len(parts) != 4 || !strings.Contains(parts[0], "[date]") || !strings.Contains(parts[2], "as node r1") {
		t.Errorf("user data = %q, want the profile's and then the invitation's", parts)
	}
	var rack string
	m.check(m.Store.QueryRow(t.Context(), `SELECT labels->>'rack' FROM mesh.invitations WHERE node = 'r1'`).Scan(&rack))
	if m.forget("r1"); rack != "b" || m.show("r1").State != api.MachineAdded {
		t.Errorf("label = %q, state after forgetting the node = %s; want b and added", rack, m.show("r1").State)
	}
}

func splitUserData(t *testing.T, text string) (parts []string) {
	message, err := mail.ReadMessage(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	_, parameters, _ := mime.ParseMediaType(message.Header.Get("Content-Type"))
	for reader := multipart.NewReader(message.Body, parameters["boundary"]); ; {
		part, err := reader.NextPart()
		if err != nil {
			return parts
		}
		body, _ := io.ReadAll(base64.NewDecoder(base64.StdEncoding, part))
		parts = append(parts, string(body))
	}
}

func TestEraseNeedsAUniqueSerialNumber(t *testing.T) {
	m := newMesh(t)
	do(m, api.MachineAdd, addition("r1", ""))
	refused(m, api.MachineInstall, installation("r1", "A"), "has not been inspected")
	m.disks = append(m.disks, m.disks[1], api.HardwareDisk{Size: 1 << 30, SectorSize: 512, Head: "x"},
		api.HardwareDisk{Serial: "4K", Size: 1 << 30, SectorSize: 4096, Head: "x"}, api.HardwareDisk{Serial: "BROKEN", Size: 1 << 30, SectorSize: 512})
	m.inspect("r1")
	for serial, want := range map[string]string{"": "without a serial", "B": "2 disks with", "vda": "no disk with", "a": "no disk with", "BROKEN": "unreadable"} {
		refused(m, api.MachineInstall, installation("r1", serial), want)
		refused(m, api.MachineRetire, erasure("r1", serial), want)
	}
	refused(m, api.MachineInstall, installation("r1"), "exactly one disk")
	refused(m, api.MachineInstall, installation("r1", "A", "4K"), "exactly one disk")
	refused(m, api.MachineInstall, installation("r1", "4K"), "sectors of 4096")
	refused(m, api.MachineRetire, erasure("r1", "A", "A"), "named twice")
	do(m, api.MachineRetire, erasure("r1"))
	refused(m, api.MachineInstall, installation("r1", "A"), "is retired")
	m.wantErases(0)
}

func TestFailureBeforeTheEraseChangesNothing(t *testing.T) {
	m := newMesh(t)
	m.disks[1].Size = 2 << 20
	m.addInspected("r1", "")
	before := m.show("r1").Hardware
	for kind, message := range map[string]string{command.SitePrepare.Name: "the image is corrupt", command.MachinePower.Name: "the BMC rejected"} {
		m.failures = map[string]string{kind: message}
		do(m, api.MachineInstall, installation("r1", "A"))
		m.wantFailure("r1", api.MachineInspected, message)
	}
	m.failures = nil
	do(m, api.MachineInstall, installation("r1", "B"))
	m.wantFailure("r1", api.MachineInspected, "but the image needs")
	m.disks[0].Size = -1
	do(m, api.MachineInspect, inspectR1)
	m.wantFailure("r1", api.MachineInspected, "malformed inspection")
	m.exec(`DELETE FROM mesh.manifests WHERE module = 'host'`)
	refused(m, api.MachineInstall, installation("r1", "A"), "the module host has no build")
	if m.wantErases(0); !reflect.DeepEqual(m.show("r1").Hardware, before) {
		t.Errorf("hardware = %+v, want %+v", m.show("r1").Hardware, before)
	}
}

func TestEraseIsNeverRepeated(t *testing.T) {
	for want, interrupt := range map[string]func(*mesh){
		"the machine restarted": (*mesh).rebootRamdisks,
		"timed out after 15":    func(m *mesh) { m.Hosts = nil; m.Advance(time.Hour); m.AddController(); m.Advance(reportGrace) },
		"cancelled by anna":     func(m *mesh) { do(m, api.MachineCancel, r1) },
		"I/O error": func(m *mesh) {
			m.status.Machines[macs["r1"]].Orders[m.ordersOf(command.MachineErase)[0].ID] = netboot.Outcome{State: command.StateFailed, Message: "I/O error"}
		},
	} {
		t.Run(want, func(t *testing.T) {
			m := newMesh(t)
			m.addInspected("r1", "")
			m.stalled = true
			do(m, api.MachineInstall, installation("r1", "A"))
			m.runTo("r1", api.MachineStepErase)
			if m.tick(); m.show("r1").Operation.Percent != 25 {
				t.Errorf("operation = %+v, want 25 percent", m.show("r1").Operation)
			}
			refused(m, api.MachineInstall, installation("r1", "B"), "in progress")
			refused(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: api.PowerOff}, "in progress")
			interrupt(m)
			m.wantFailure("r1", api.MachineFailed, want)
			refused(m, api.MachineInstall, installation("r1", "A"), "may have changed since the inspection")
			m.wantErases(1)
			if findings, err := checkMachines(t.Context(), m.Context()); len(findings) != 1 || findings[0].Check != "machine.failed" {
				t.Errorf("findings = %+v, %v; want machine.failed", findings, err)
			}
		})
	}
}

func TestRestoreCancelsAnEraseOrder(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "")
	m.addInspected("r2", "")
	do(m, api.MachineInstall, installation("r1", "A"))
	for m.Advance(time.Second); m.show("r1").Operation.Step != api.MachineStepErase; m.Advance(time.Second) {
		m.tick() // the backup has the order, which the site has not received
		if m.Now().Sub(m.show("r1").Since) > time.Minute {
			t.Fatalf("operation = %+v, want the step erase", m.show("r1").Operation)
		}
	}
	m.transact(func(ctx context.Context, tx pgx.Tx) error {
		return m.Hosts[0].RecordRestore(ctx, tx, extension.Restore{Epoch: 2})
	})
	m.wantFailure("r1", api.MachineFailed, "recovered from a backup")
	refused(m, api.MachineInstall, installation("r2", "A"), "may have changed since the inspection")
	m.wantErases(0)
}

func TestErasingSeveralMachinesNeedsApproval(t *testing.T) {
	m := newMesh(t)
	m.transact(func(ctx context.Context, tx pgx.Tx) error {
		return extension.PutOperator(ctx, tx, "ben", "ben's token")
	})
	m.addInspected("r1", "")
	m.addInspected("r2", "")
	both := []api.MachineDisks{{Name: "r2", Erase: []string{"B"}}, {Name: "r1", Erase: []string{"A"}}}
	batch := api.BatchRef{ID: do(m, api.MachineRetire, api.MachineRetireIn{Machines: both}).Machines[0].Operation.Batch}
	m.wantErases(0)
	do(m, api.BatchCancel, batch)
	m.wantFailure("r2", api.MachineInspected, "is cancelled")

	before := len(m.received)
	batch.ID = do(m, api.MachineInstall, api.MachineInstallIn{Profile: "fleet/worker", Machines: both}).Machines[0].Operation.Batch
	refused(m, api.BatchApprove, batch, "cannot approve")
	if m.wantErases(0); len(m.received) > before {
		t.Errorf("commands before the approval = %+v, want none", m.received[before:])
	}
	m.transact(func(ctx context.Context, tx pgx.Tx) error {
		order := extension.Command{Node: "n1", Subject: "r3", Kind: command.MachineErase.Name, Payload: netboot.EraseIn{}, Batch: batch.ID}
		if _, err := m.Context().Commands.Enqueue(ctx, tx, order); asRefusal(err) == nil {
			t.Errorf("erasing another machine of the site = %v, want a refusal", err)
		}
		return nil
	})
	approved, err := api.BatchApprove.Do(t.Context(), m.As(extension.Caller{Name: "ben", Actions: []string{"mesh:*:*"}}), batch)
	if want := "install fleet/worker (r1: A; r2: B)"; err != nil || approved.Reason != want {
		t.Errorf("reason = %q, %v; want %q", approved.Reason, err, want)
	}
	m.runTo("r2", api.MachineStepJoin)
	m.wantErases(2)
}

func TestNodeIsNeitherInspectedNorErased(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "")
	for node, mac := range map[string]string{"r1": "52:54:00:00:00:77", "by-mac": macs["r1"], "by-second-mac": "62:54:00:00:00:01"} {
		m.join(node, mac)
		want := "is in use as node " + node
		refused(m, api.MachineInspect, inspectR1, want)
		refused(m, api.MachineInstall, installation("r1", "A"), want)
		refused(m, api.MachineRetire, erasure("r1", "A"), want)
		for _, action := range []string{api.PowerOff, api.PowerCycle} {
			refused(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: action}, want)
			do(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: action, Confirm: true})
		}
		do(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: api.PowerStatus})
		m.forget(node)
	}
	m.tick()
	for ticks := 1; ticks <= 3; ticks++ { // it joins before the boot, before the restart, and before the erase
		do(m, api.MachineInstall, installation("r1", "A"))
		for range ticks {
			m.tick()
		}
		restarts := len(m.ordersOf(command.MachinePower))
		m.join("late", macs["r1"])
		if m.wantFailure("r1", api.MachineInspected, "is in use as node late"); len(m.ordersOf(command.MachinePower)) > restarts {
			t.Errorf("the node that joined after %d ticks was restarted", ticks)
		}
		m.forget("late")
	}
	m.wantErases(0)
}

func TestAddRefusesBadInput(t *testing.T) {
	m := newMesh(t)
	m.join("n2", "52:54:00:00:00:fe")
	do(m, api.MachineAdd, addition("r2", ""))
	for i, c := range []struct {
		want   string
		change func(*api.MachineAddIn)
	}{
		{"never acts on itself", func(in *api.MachineAddIn) { in.MAC = strings.ToUpper(siteMAC) }},
		{"never acts on itself", func(in *api.MachineAddIn) { in.Name = "n1" }},
		{"is not a site", func(in *api.MachineAddIn) { in.Site = "n2" }},
		{"is not the MAC address", func(in *api.MachineAddIn) { in.MAC = "ff:ff:ff:ff:ff:ff" }},
		{"machine r2", func(in *api.MachineAddIn) { in.MAC = macs["r2"] }},
		{"machine r2", func(in *api.MachineAddIn) { in.BMC = "ipmi://bmc-r2/" }},
		{"must not contain a user", func(in *api.MachineAddIn) { in.BMC = "ipmi://a:b@bmc" }},
		{"needs a user and a password", func(in *api.MachineAddIn) { in.BMCPassword = "" }},
	} {
		in := addition("r1", "")
		c.change(&in)
		if refused(m, api.MachineAdd, in, c.want); len(do(m, api.MachineList, api.None{}).Machines) != 1 {
			t.Errorf("case %d added a machine", i)
		}
	}
	refused(m, api.MachineRemove, api.MachineRef{Name: "r2"}, "is not retired")
}

func TestAnotherTenantGetsAMachineOnlyAfterAllDisksAreErased(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "red")
	m.addInspected("r2", "red")
	do(m, api.MachineInstall, installation("r1", "A"))
	m.runTo("r1", api.MachineStepJoin)
	do(m, api.MachineInstall, installation("r2", "A"))
	m.check(m.Context().Transact(t.Context(), func(tx pgx.Tx) error {
		return tenancy.Delete(t.Context(), &extension.MethodContext{Context: m.Context(), Tx: tx}, "red")
	}))
	if m.wantErases(1); m.show("r1").State != api.MachineRetired || m.show("r2").State != api.MachineRetired {
		t.Fatalf("states = %s and %s, want retired", m.show("r1").State, m.show("r2").State)
	}
	var valid bool
	if m.check(m.Store.QueryRow(t.Context(), `SELECT bool_or(expires_at > mesh.mesh_now()) FROM mesh.invitations`).Scan(&valid)); valid {
		t.Error("the deleted tenant's machine can still join")
	}
	refused(m, api.MachineAdd, addition("r1", "red"), "has been deleted")
	refused(m, api.MachineAdd, addition("r1", "blue"), "data of tenant red")
	do(m, api.MachineRemove, r1)
	disguised := addition("r1", "blue")
	disguised.Name, disguised.MAC = "other", "62:54:00:00:00:01"
	refused(m, api.MachineAdd, disguised, "data of tenant red")
	m.addInspected("r1", "")
	refused(m, api.MachineInstall, installation("r1", "A"), "data of tenant red")
	for _, serial := range []string{"A", "B"} {
		refused(m, api.MachineAdd, addition("r1", "blue"), "data of tenant red")
		do(m, api.MachineRetire, erasure("r1", serial))
		m.runTo("r1", api.MachineStepDone)
	}
	do(m, api.MachineAdd, addition("r1", "blue"))
}

func TestSecretsAreSealed(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "")
	do(m, api.MachineInstall, installation("r1", "A"))
	m.runTo("r1", api.MachineStepJoin)
	var power netboot.PowerIn
	m.check(json.Unmarshal(m.ordersOf(command.MachinePower)[0].Payload, &power))
	if login, err := pki.Open(m.siteKey, power.Login); !strings.Contains(string(login), password) {
		t.Errorf("login as the site opens it = %s, %v; want the password", login, err)
	}
	_, nonce, _ := strings.Cut(splitUserData(t, m.seed["user-data"])[2], `"nonce":"`)
	var database string
	m.check(m.Store.QueryRow(t.Context(), `
SELECT string_agg(query_to_xml(format('SELECT t::text FROM mesh.%I t', tablename), false, false, '')::text, '')
FROM pg_tables WHERE schemaname = 'mesh'`).Scan(&database))
	for _, secret := range []string{password, nonce[:26], m.seed["user-data"][:60]} {
		if strings.Contains(database, secret) {
			t.Errorf("the database contains %q", secret)
		}
	}
}

func TestListLimitsDiscoveredMachines(t *testing.T) {
	m := newMesh(t)
	do(m, api.MachineAdd, addition("r1", ""))
	count := func() int { m.reportSite(); return len(do(m, api.MachineList, api.None{}).Machines) - 1 }
	for mac, age := range map[string]time.Duration{macs["r1"]: 0, siteMAC: 0, macs["r2"]: time.Hour, "52:54:00:00:00:03": 25 * time.Hour} {
		m.status.Discovered = append(m.status.Discovered, netboot.Discovery{MAC: mac, Firmware: "bios", Seen: m.Now().Add(-age)})
	}
	if got := count(); got != 1 {
		t.Errorf("discovered = %d, want only the recent unknown one", got)
	}
	for i := range 300 {
		m.status.Discovered = append(m.status.Discovered, netboot.Discovery{MAC: fmt.Sprint(i), Seen: m.Now().Add(time.Second)})
	}
	if got := count(); got != netboot.MaxDiscovered {
		t.Errorf("discovered = %d, want %d", got, netboot.MaxDiscovered)
	}
}

func TestPluginStartsAndAbortsAnInstallation(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "")
	in := api.InstallWorkflow{MachineInstallIn: installation("r1", "A"), By: "acme"}
	in.Profile = "acme/gpu"
	var id string
	m.transact(func(ctx context.Context, tx pgx.Tx) (err error) {
		id, err = m.Context().Workflows.Start(ctx, tx, api.WorkflowInstall, in)
		return err
	})
	m.runTo("r1", api.MachineStepBoot)
	m.transact(func(ctx context.Context, tx pgx.Tx) error { return m.Context().Workflows.Abort(ctx, tx, id) })
	m.wantFailure("r1", api.MachineInspected, "cancelled by a plugin")
	if references, err := m.Context().References(t.Context(), m.Store); len(references) != 1 || references[0].Repository != "modules/fleet/os" {
		t.Errorf("references = %+v, %v; want the plugin's image", references, err)
	}
}

func FuzzParseHardware(f *testing.F) {
	f.Add([]byte(`{"firmware":"bios","interfaces":[{"mac":"52:54:00:00:00:01"}],"disks":[{"serial":"A","size":1,"head":"x"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		hardware, err := parseHardware(text, macs["r1"])
		if err != nil {
			return
		}
		if disks, err := chooseDisks(&machine{Hardware: &hardware}, []string{"A"}); err == nil && (disks[0].Size <= 0 || disks[0].Head == "") {
			t.Errorf("disk = %+v, want a size and a digest", disks[0])
		}
	})
}

func TestTenantsOperatorReachesOnlyItsMachines(t *testing.T) {
	m := newMesh(t)
	do(m, api.MachineAdd, addition("r1", "red"))
	do(m, api.MachineAdd, addition("r2", "blue"))
	do(m, api.OperatorAdd, api.OperatorAddIn{Name: "rita", Grants: []api.Grant{{Role: "admin", Scope: "tenant/red"}}})
	rita := m.As(extension.Caller{Name: "rita"})
	if out, err := api.MachineList.Do(t.Context(), rita, api.None{}); len(out.Machines) != 1 || out.Machines[0].Name != "r1" {
		t.Errorf("machines = %+v, %v; want only r1", out.Machines, err)
	}
	_, err := api.MachineInspect.Do(t.Context(), rita, inspectR1)
	m.check(err)
	_, power := api.MachineSetPower.Do(t.Context(), rita, api.MachinePowerIn{Name: "r2", Action: api.PowerOff})
	_, retire := api.MachineRetire.Do(t.Context(), rita, erasure("r2"))
	_, add := api.MachineAdd.Do(t.Context(), rita, addition("r2", "red"))
	_, install := api.MachineInstall.Do(t.Context(), rita, installation("r1", "A"))
	for name, err := range map[string]error{"power": power, "retire": retire, "add": add, "install": install} {
		if refusal := asRefusal(err); refusal == nil || refusal.Code != api.CodeForbidden {
			t.Errorf("%s = %v, want FORBIDDEN", name, err)
		}
	}
}
