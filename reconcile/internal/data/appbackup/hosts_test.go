package appbackup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/schema"
)

// The faults of a host.
const (
	poweredOff = "is powered off"
	cutOff     = "has lost the broker" // but still serves, and reaches the databases
	frozen     = "applies nothing"     // but still serves and sends heartbeats
	diskFull   = "cannot save a declaration"
)

// crashing is the version of an application that never passes its health check.
const crashing = "crashing"

// host is a simulated node. Its databases and volumes are lists of numbered writes.
type host struct {
	*mesh
	*writerRecords
	name        string
	sealingKey  []byte
	opened      map[string][]byte // caches plaintexts, which every write needs
	fault       string
	joinedIn    int64  // the epoch in which it has rejoined
	unhealthy   string // the resource that fails its health check
	copySeconds int    // the pause that its files need
	hasSQLite   bool   // its volumes have a database

	declared schema.Declaration
	running  parts.Set
	statuses map[string]schema.ModuleStatus
	rejected map[string]string // by module: the content and retry that the host has rolled back
	complete int64             // the last generation that it applied without a failure
	sequence int64
	changed  bool // since its last report
	unsaved  schema.UnsavedDeclaration
	gate     datagate.Status
	served   time.Time         // when it last ran
	answers  []datagate.Answer // from the controller

	data map[string][]int // by name, such as "database shop" or "volume shop/files"
	jobs map[string]command.StartJobIn
	// saves holds the number of writes before the host's last save of each part.
	saves  map[savedPart]int
	points map[string]string // by snapshot: the restore point on this host that has it

	hasTarget    bool // on the disk of its data
	old          bool // it reports no protocol
	lacksRestic  bool
	live         api.LiveCause    // of each part that it saves
	savedBytes   int64            // likewise
	trial        command.TrialOut // the result of each trial
	evicted      []string         // the points that it reports as evicted
	pauseSeconds int              // of its last save
	unreported   []written.Path   // the result of a scan for a backup; see testenv.SkipScans
}

type savedPart struct{ run, name string }

func (h *host) connected() bool { return h.fault != poweredOff && h.fault != cutOff }

func (m *mesh) addHost(name string) {
	private, public, err := pki.NewSealingKey()
	m.check(err)
	h := &host{
		mesh: m, name: name, sealingKey: private, opened: map[string][]byte{}, running: parts.Set{Node: name},
		rejected: map[string]string{}, data: map[string][]int{}, jobs: map[string]command.StartJobIn{}, saves: map[savedPart]int{},
		points: map[string]string{},
	}
	h.writerRecords = m.sharedWriterRecords()
	m.hosts[name] = h
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return inventory.PutNode(ctx, tx, api.NodeAddIn{Name: name, Address: "10.0.0." + name[1:], Identity: make([]byte, 32), SealingKey: public})
	})
	testenv.SkipScans(m.t, m.Store, name, true)
	h.report()
}

// setFault changes a host's fault. An empty one repairs it.
func (m *mesh) setFault(node, fault string) {
	m.hosts[node].fault, m.hosts[node].changed = fault, true
	for _, h := range m.hosts { // the cluster's roles may change
		h.changed = h.changed || h.runs(dbcluster.Module)
	}
}

// setUnhealthy reports that a running resource fails its health check, or passes it again.
func (h *host) setUnhealthy(module, resource string, unhealthy bool) {
	h.unhealthy = ""
	if unhealthy {
		h.unhealthy = module + "/" + resource
	}
	status := h.statuses[module]
	status.Ready = !unhealthy
	h.statuses[module] = status
	h.report()
}

// succeeds logs an action, and reports whether it is to succeed.
func (h *host) succeeds(action string) bool {
	entry := h.name + " " + action
	if h.log = append(h.log, entry); h.broken != entry && h.broken != action {
		return true
	}
	h.broken = ""
	return false
}

type pendingCommand struct {
	ID, Node, Kind, Key string
	Payload             []byte
}

func (m *mesh) pendingCommands() []pendingCommand {
	rows, err := m.Store.Query(m.t.Context(), `SELECT id, node, kind, coalesce(key, ''), payload FROM mesh.commands WHERE ended_at IS NULL ORDER BY node, key`)
	m.check(err)
	commands, err := pgx.CollectRows(rows, pgx.RowToStructByPos[pendingCommand])
	m.check(err)
	return commands
}

func (c pendingCommand) isUpload() bool {
	var in command.BackupIn
	return c.Kind == command.BackupSave.Name && json.Unmarshal(c.Payload, &in) == nil && in.Point == "" && !in.DumpOnly
}

// playHosts applies the declarations and runs the commands that are waiting, and then lets the replicas write.
func (m *mesh) playHosts() {
	seen := map[string][]int64{}
	for name, h := range m.hosts {
		seen[name] = []int64{h.declared.Epoch, h.declared.Generation}
	}
	var declarations []schema.Declaration
	m.check(m.Store.QueryRow(m.t.Context(), `
SELECT to_jsonb(ARRAY(SELECT DISTINCT ON (node) body FROM mesh.declarations
  WHERE (epoch, generation) > (($1::jsonb->node->>0)::bigint, ($1->node->>1)::bigint) ORDER BY node, epoch DESC, generation DESC))`, seen).Scan(&declarations))
	for _, d := range declarations {
		if h := m.hosts[d.Node]; h.fault == "" {
			h.apply(d)
		} else if h.fault == diskFull && h.unsaved.Generation != d.Generation {
			h.unsaved, h.changed = schema.UnsavedDeclaration{
				Generation: d.Generation, Modules: parts.Changed(h.running, h.split(d)),
				Cause: "no space left on device", Fault: schema.Fault{Reason: schema.FaultDiskFull},
			}, true
		}
	}
	for _, c := range m.pendingCommands() {
		if m.targetSlow && c.isUpload() {
			continue
		}
		if h := m.hosts[c.Node]; h.fault == "" || (h.connected() && c.Kind == datagate.Confirm.Name) {
			h.execute(c)
		}
	}
	for _, name := range nodeNames {
		h := m.hosts[name]
		if h.fault != poweredOff && h.gate.Question == "" {
			h.served = h.Now()
			h.serve()
		}
		if h.changed && h.connected() {
			h.report()
		}
	}
}

func container(resources []schema.Resource) *schema.Resource {
	if i := slices.IndexFunc(resources, func(r schema.Resource) bool { return r.Type == schema.TypeContainer }); i >= 0 {
		return &resources[i]
	}
	return nil
}

func (h *host) runs(module string) bool { return container(h.running.ResourcesOf(module)) != nil }

func (h *host) split(d schema.Declaration) parts.Set {
	s, err := parts.Split(d, nil)
	h.check(err)
	return s
}

// apply updates each module by itself, and rolls back one that is unhealthy.
func (h *host) apply(d schema.Declaration) {
	next := h.split(d)
	failed := false
	h.unsaved, h.gate.ServedUntil = schema.UnsavedDeclaration{}, h.served
	h.declared, h.changed, h.statuses = d, true, map[string]schema.ModuleStatus{}
	for _, module := range h.running.Modules() {
		if h.runs(module) && container(next.ResourcesOf(module)) == nil {
			h.succeeds("stop " + module)
		}
	}
	for _, module := range slices.Sorted(maps.Keys(d.Modules)) {
		if h.statuses[module] = (schema.ModuleStatus{Outcome: api.NodeApplied, Ready: module == dbcluster.Module || module == "postgres"}); !h.becomesHealthy(module, next) {
			h.statuses[module], failed = schema.ModuleStatus{Outcome: api.NodeRolledBack, Cause: "it is broken"}, true
			next = next.WithModule(h.running, module)
		}
		h.applied[next.Manifest(module)] = true
	}
	if h.running = next; !failed {
		h.complete = d.Generation
	}
	for _, server := range []*host{h, h.hosts[dbcluster.AllMembers]} {
		for _, grant := range h.grantsOf(server != h) {
			if name := "database " + ledgerName(grant.Database, grant.Provision); server.data[name] == nil && grant.Create != schema.CreateNever {
				server.data[name] = []int{}
			}
		}
	}
}

// becomesHealthy starts a module's container if it has changed. It can write before its health check fails.
func (h *host) becomesHealthy(module string, next parts.Set) bool {
	resources := next.ResourcesOf(module)
	attempt := next.Content(module) + strconv.FormatInt(h.declared.Retries[module], 10)
	server := container(resources)
	if server == nil || parts.SameModule(h.running, next, module) {
		return true
	}
	if h.rejected[module] == attempt {
		return false
	}
	for _, mount := range server.Mounts {
		if name := "volume " + module + "/" + mount.Volume; mount.Volume != "" && h.data[name] == nil {
			h.data[name] = []int{}
		}
	}
	if delete(h.rejected, module); h.succeeds("start "+module) && server.Env["VERSION"] != crashing {
		return true
	}
	if h.rejected[module] = attempt; h.serving {
		h.write(resources)
	}
	return false
}

func (h *host) open(sealed schema.Sealed, into any) {
	text, known := h.opened[string(sealed.Data)]
	if !known {
		var err error
		text, err = pki.Open(h.sealingKey, sealed)
		h.check(err)
		h.opened[string(sealed.Data)] = text
	}
	h.check(json.Unmarshal(text, into))
}

// grantsOf returns the grants of the host's member of the cluster, or else those of its other providers.
func (h *host) grantsOf(cluster bool) (grants []schema.Grant) {
	for _, r := range h.running.Declaration().Resources {
		if id, isGrant := schema.ParseGrantID(r.ID); isGrant && (id.Provider == dbcluster.Module) == cluster {
			grants = append(grants, schema.Grant{})
			h.open(*r.Sealed, &grants[len(grants)-1])
		}
	}
	return grants
}

// serve lets each running job write and end, and each replica write.
func (h *host) serve() {
	for _, id := range slices.Sorted(maps.Keys(h.jobs)) {
		if job := h.jobs[id]; !h.holdJobs && h.connected() {
			state := api.JobFailed
			if h.succeeds(job.Job.ID) && h.write(job.Paths) {
				state = api.JobSucceeded
			}
			h.reportJob(id, state)
		}
	}
	for _, module := range h.running.Modules() {
		if h.serving && h.runs(module) {
			h.write(h.running.ResourcesOf(module))
		}
	}
}

func (h *host) reportJob(id, state string) {
	if state != api.JobRunning {
		delete(h.jobs, id)
	}
	h.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return jobs.RecordStatus(ctx, h.Context(), tx, h.name, command.JobStatus{Run: id, State: state})
	})
}

// write stores one write with each credential among the resources, and reports whether all were acknowledged.
func (h *host) write(resources []schema.Resource) bool {
	var results []bool
	for _, r := range resources {
		if _, provision, found := strings.Cut(r.ID, "/credential."); found {
			results = append(results, h.writeTo(provision, *r.Sealed, container(resources)))
		}
	}
	return len(results) > 0 && !slices.Contains(results, false)
}

func (h *host) writeTo(provision string, credential schema.Sealed, c *schema.Resource) bool {
	var login schema.Credential
	h.open(credential, &login)
	server := h.hosts["n"+strings.TrimPrefix(login.Host, "10.0.0.")]
	grants, reached := server.grantsOf(false), server.fault != poweredOff && server.runs(providerOf[provision])
	if login.Port == proxyPort {
		server, grants, reached = h.hosts[dbcluster.AllMembers], h.clusterGrants(), server == h && h.runs(dbcluster.Proxy)
	}
	i := slices.IndexFunc(grants, func(g schema.Grant) bool { return g.User == login.User && g.Password == login.Password })
	if !reached || i < 0 {
		return false
	}
	w, number := history.Write{Module: ledgerName(grants[i].Database, provision), By: h.name, Database: server.name}, len(h.writes)
	database := "database " + w.Module
	if server.data[database] == nil {
		return false
	}
	server.data[database] = append(server.data[database], number)
	if c != nil && len(c.Mounts) > 0 {
		volume := "volume " + schema.ModuleOf(c.ID) + "/files"
		h.data[volume], w.File = append(h.data[volume], number), true
	}
	h.writes = append(h.writes, w)
	return true
}

func (h *host) report() {
	h.sequence++
	r := schema.Report{
		Schema: 1, Node: h.name, Epoch: max(1, h.declared.Epoch), Sequence: h.sequence, Seen: h.declared.Generation, Applied: h.complete,
		Agent: schema.Agent{Schema: 1, Platform: "linux/amd64", Clock: h.Now()}, Inventory: map[string]json.RawMessage{},
		Capabilities: []string{schema.CapabilityContainers},
	}
	if !h.old {
		r = r.WithProtocol(schema.Protocol)
	}
	if !h.lacksRestic {
		r.Capabilities = append(r.Capabilities, command.CapabilityFileLimit)
	}
	if r.Outcome = api.NodeApplied; r.Applied != r.Seen {
		r.Outcome = api.NodeRolledBack
	}
	for _, resource := range h.running.Declaration().Resources {
		status := schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "applied"}
		if resource.ID == h.unhealthy {
			status.Phase = "failing"
		}
		if resource.Type != schema.TypeJob {
			r.Resources = append(r.Resources, status)
		}
	}
	var volumes []schema.Volume
	for name := range h.data {
		if volume, ok := strings.CutPrefix(name, "volume "); ok {
			module, volume, _ := strings.Cut(volume, "/")
			volumes = append(volumes, schema.Volume{Module: module, Name: volume, InUse: h.runs(module)})
		}
	}
	for key, value := range map[string]any{
		schema.InventoryModules: h.statuses, schema.InventoryReleases: h.running.Manifests(), schema.InventoryVolumes: volumes,
		datageneration.InventoryKey: datageneration.Declared(h.declared.Host.Config), datagate.InventoryKey: h.gate, schema.InventoryUnsaved: h.unsaved,
	} {
		var err error
		r.Inventory[key], err = json.Marshal(value)
		h.check(err)
	}
	if h.runs(dbcluster.Module) {
		r.Inventory[clusterstatus.InventoryKey], _ = json.Marshal(h.clusterStatus())
	}
	if h.declared.Epoch < h.joinedIn {
		r.Epoch, r.Seen, r.Applied, r.Outcome = h.joinedIn, 0, 0, ""
		r.Inventory[recovery.InventoryKey], _ = json.Marshal(h.declared.Generation)
	}
	h.inTx(func(ctx context.Context, tx pgx.Tx) error { return inventory.Report(ctx, h.Context(), tx, r) })
	h.changed = false
}

// execute runs a command, and wakes the work that has sent it.
func (h *host) execute(c pendingCommand) {
	state, result := command.StateSucceeded, []byte(nil)
	switch c.Kind {
	case command.StartJob.Name:
		var in command.StartJobIn
		h.check(json.Unmarshal(c.Payload, &in))
		h.jobs[in.Run] = in
		h.reportJob(in.Run, api.JobRunning)
	case datagate.Confirm.Name:
		h.answers = append(h.answers, datagate.Answer{})
		h.check(json.Unmarshal(c.Payload, &h.answers[len(h.answers)-1]))
	case command.RemoveVolume.Name, command.DropDatabase.Name, command.PruneModule.Name:
		state = h.deleteData(c)
	case command.ErasePoint.Name:
		var in command.ErasePointIn
		h.check(json.Unmarshal(c.Payload, &in))
		maps.DeleteFunc(h.points, func(_, point string) bool { return point == in.Point })
	case command.ScanWritten.Name:
		result, _ = json.Marshal(h.unreported)
		if !h.succeeds(c.Kind) {
			state = command.StateFailed
		}
	case command.ReadDeclaration.Name:
		result, _ = json.Marshal(h.declared)
		if !h.succeeds(c.Kind) {
			state = command.StateFailed
		}
	case command.StopJob.Name:
		var in command.StopJobIn
		h.check(json.Unmarshal(c.Payload, &in))
		h.reportJob(in.Run, api.JobCancelled)
	default:
		var in command.BackupIn
		h.check(json.Unmarshal(c.Payload, &in))
		out, err := command.BackupOut{}, errors.New("it is broken")
		if h.succeeds(c.Kind) && !h.targetDown {
			out, err = h.runBackupCommand(c.Kind, in)
		}
		if result, _ = json.Marshal(out); err != nil {
			state = command.StateFailed
		}
		h.inTx(func(ctx context.Context, tx pgx.Tx) error {
			return h.Context().Work.EnqueueMany(ctx, tx, workAdvance, strings.Split(c.Key, ":")[1:2])
		})
	}
	h.exec(`UPDATE mesh.commands SET state = $2, result = $3, message = 'it is broken', ended_at = mesh.mesh_now() WHERE id = $1`, c.ID, state, result)
}

// runBackupCommand does to the lists of writes what package appdata does to databases and files.
func (h *host) runBackupCommand(kind string, in command.BackupIn) (out command.BackupOut, err error) {
	if h.old {
		h.t.Errorf("%s got %s, want no backup command on an outdated host", h.name, kind)
	}
	h.open(in.Access, &h.access)
	h.commands[kind] = in
	h.checkTargetIsOnlyRead(kind, in)
	if out.ReplacedBy = h.claimTarget(in); out.ReplacedBy != nil && kind != command.BackupScan.Name {
		return out, nil
	}
	if in.KeepDatabases {
		h.keeping = append(h.keeping, h.name+" "+kind)
	}
	if in.Version != nil {
		out.Escrowed = h.copyVersion(kind, in)
	}
	for _, part := range in.Parts {
		part.Snapshot = cmp.Or(in.Upload, part.Snapshot)
		if h.lacksRestic && part.Kind != api.PartDatabase {
			return out, errors.New("restic is not installed")
		}
		if kind == command.RestoreStage.Name && h.points[part.Snapshot] != in.Point {
			return out, errors.New("the snapshot is elsewhere")
		}
		name, server := part.String(), h
		if part.Kind == api.PartVolume {
			name = "volume " + in.Module + "/" + part.Name
		}
		if part.Provider == dbcluster.Module {
			name, server = "database "+part.Name, h.hosts[dbcluster.AllMembers]
		}
		if part.Kind == api.PartDatabase && kind == command.RestoreStage.Name && server.data[name] == nil {
			return out, errors.New("it does not exist on this server")
		}
		if part.Kind == api.PartDatabase && kind != command.BackupRecord.Name {
			if err := h.checkProvider(part); err != nil {
				return out, err
			}
		}
		if kind == command.BackupSave.Name && (!in.FromDumps || part.Kind != api.PartDatabase) {
			if part.Name == h.missing || (server.data[name] == nil && part.Kind != api.PartMesh) {
				continue
			}
			if survey.IsFile(part.BackupPart) && in.MaxFileBytes > 0 && h.savedBytes > in.MaxFileBytes {
				if part.DatabasesOnly = h.hasSQLite; !h.hasSQLite {
					out.LeftOut = append(out.LeftOut, part.String())
					continue
				}
			}
			part.Snapshot, h.saves[savedPart{in.Run, name}] = strconv.Itoa(len(h.snapshots)), len(h.writes)
			part.Live, part.Bytes = h.live, h.savedBytes
			if survey.IsFile(part.BackupPart) && in.PauseSeconds < h.copySeconds {
				part.Live = api.LivePauseExpired
			}
			if survey.IsFile(part.BackupPart) && in.PauseSeconds == 0 && part.Live != "" {
				part.Live = api.LivePauseOff
			}
			h.points[part.Snapshot], h.pauseSeconds = in.Point, in.PauseSeconds
			h.snapshots[part.Snapshot] = append([]int{}, server.data[name]...)
		}
		if part.Snapshot == "" {
			h.t.Errorf("%s of %s names no snapshot", kind, part)
		}
		out.Parts, out.Kept = append(out.Parts, part.BackupPart), append(out.Kept, server.replace(kind, in, name, part.Snapshot)...)
	}
	switch kind {
	case command.BackupRecord.Name:
		backup := api.DataBackup{ID: in.Run, Time: in.Time, Parts: out.Parts, Location: target.Target.Location}
		h.stored[in.Module] = slices.Insert(h.stored[in.Module], 0, backup)
		h.writerOf[in.Run] = h.writers[h.access.Target.Location].Current().Number
	case command.RestoreTrial.Name:
		out.Trial = h.trial
	case command.BackupExpire.Name:
		h.keep = in.Keep
	}
	if in.Partial {
		out.LeftOut = []string{"a view"}
	}
	out.TargetIsLocal = h.hasTarget
	out.Backups, out.Evicted = h.listBackups(in.Module), h.evicted
	return out, nil
}

// replace runs a step of a restore on one database or volume.
func (h *host) replace(kind string, in command.BackupIn, name, snapshot string) (kept []string) {
	staged, replaced := "staged "+in.Run+" "+name, "replaced "+in.Run+" "+name
	previous, swapped := h.data[replaced]
	switch kind {
	case command.RestoreStage.Name:
		h.data[staged] = slices.Clone(h.snapshots[snapshot])
	case command.RestoreSwap.Name:
		h.data[replaced], h.data[name], h.swaps[in.Run] = h.data[name], h.data[staged], len(h.writes)
		delete(h.data, staged)
	case command.RestoreRevert.Name, command.RestoreCommit.Name:
		if kind == command.RestoreRevert.Name && swapped {
			if in.KeepNew {
				kept = []string{"reverted " + in.Run + " " + name}
				h.data[kept[0]] = h.data[name]
			}
			h.data[name] = previous
		}
		delete(h.data, staged)
		delete(h.data, replaced)
	}
	return kept
}

// lostWrites describes the acknowledged writes that the module's present database or volume lacks, and that are not excused.
func (m *mesh) lostWrites(module string, excused func(number int) bool) (lost []string) {
	var databases map[string]string
	var replica string
	m.check(m.Store.QueryRow(m.t.Context(), `
SELECT jsonb_object_agg(provision, node), (SELECT min(node) FROM mesh.assignments WHERE module = $1) FROM mesh.databases WHERE module = $1`,
		module).Scan(&databases, &replica))
	for provision := range providerOf {
		var rows []int
		if server := m.hosts[databases[provision]]; server != nil {
			rows = server.data["database "+ledgerName(module, provision)]
		}
		lost = append(lost, history.Lost(m.writes, ledgerName(module, provision), rows, m.hosts[replica].data["volume "+module+"/files"], excused)...)
	}
	return lost
}

// wantNoLostWrites checks that shop has every write, and that it is still writing.
func (m *mesh) wantNoLostWrites() {
	m.t.Helper()
	before := len(m.writes)
	if m.tick(); len(m.writes) == before {
		m.t.Errorf("no replica can write; the hosts did: %s", strings.Join(m.log, ", "))
	}
	if lost := m.lostWrites("shop", func(int) bool { return false }); len(lost) > 0 {
		m.t.Errorf("lost writes: %q; the hosts did: %s", lost, cmp.Or(strings.Join(m.log, ", "), "nothing"))
	}
}
