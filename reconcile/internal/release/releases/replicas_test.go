package releases_test

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// replicaRow is a row of mesh.replicas, without its digest.
type replicaRow struct {
	Version    string
	Grants     []string
	Generation int64
}

func (l *lab) replicaRows(node string) map[string]replicaRow {
	l.T.Helper()
	var stored map[string]struct {
		Version    splice.Version
		Grants     []string
		Generation int64
	}
	l.check(l.Pool.QueryRow(l.T.Context(), `SELECT jsonb_object_agg(module, r) FROM mesh.replicas r WHERE node = $1`, node).Scan(&stored))
	rows := map[string]replicaRow{}
	for module, r := range stored {
		rows[module] = replicaRow{r.Version.Key(), slices.Sorted(slices.Values(r.Grants)), r.Generation}
	}
	return rows
}

// rowsOf returns the rows after a push. before is the previous declaration, and rows are those that it has left.
func rowsOf(pushed, before splice.State, rows map[string]replicaRow) map[string]replicaRow {
	own := func(state splice.State, module string) []any {
		resources := slices.DeleteFunc(slices.Clone(state.Resources), func(r schema.Resource) bool { return schema.ModuleOf(r.ID) != module })
		return []any{state.Modules[module], state.Retries[module], resources}
	}
	want := map[string]replicaRow{}
	for module := range pushed.Modules {
		grants := pushed.Grants(func(g schema.GrantID) bool { return g.Provider == module })
		row := replicaRow{pushed.Version(module).Key(), slices.Sorted(slices.Values(grants)), pushed.Generation}
		if reflect.DeepEqual(own(pushed, module), own(before, module)) {
			row.Generation = rows[module].Generation
		}
		want[module] = row
	}
	return want
}

func (l *lab) wantRows(node string, want map[string]replicaRow) {
	l.T.Helper()
	if got := l.replicaRows(node); !reflect.DeepEqual(got, want) {
		l.T.Fatalf("replicas of %s = %+v, want %+v", node, got, want)
	}
}

func (l *lab) pushedState(node string) splice.State {
	l.T.Helper()
	last, err := delivery.ReadPushed(l.T.Context(), l.Pool, node)
	l.check(err)
	return last.State
}

func TestMigrationDerivesTheReplicasOfEarlierPushes(t *testing.T) {
	l := newPushLab(t)
	l.exec(`DROP TABLE mesh.replicas; DROP FUNCTION mesh.index_replicas CASCADE`)
	for _, migration := range delivery.Migrations() {
		if strings.Contains(migration.Name, "replicas") {
			l.exec("SET LOCAL search_path = mesh;" + migration.SQL)
		}
	}
	for _, node := range nodeNames {
		l.wantRows(node, rowsOf(l.pushedState(node), splice.State{}, nil))
	}
}

func TestDeclarationsEqualTheComposedOnes(t *testing.T) { walk(t, len(walkSteps)) }

func TestLongDeclarationsEqualTheComposedOnes(t *testing.T) { walk(t, 500) }

// walker changes a mesh at random, and compares what its releases send with what the controller composes for whole nodes.
type walker struct {
	*lab
	random   *rand.Rand
	versions int
	nodesOf  map[string][]string
	// pending holds the modules whose desired state has not been released, and undoable those whose last release changed the version.
	pending, undoable map[string]bool
	// These hold, by node, what has been checked so far. composed has the contents that each module has had in the desired state.
	pushed   map[string]splice.State
	rows     map[string]map[string]replicaRow
	composed map[string]map[string]bool
}

var walkSteps = []struct {
	name string
	take func(w *walker, module string)
}{
	{"build", (*walker).rebuild},
	{"deploy", (*walker).deployNew},
	{"rollback", (*walker).rollBack},
	{"config", (*walker).configure},
	{"push", (*walker).pushPending},
	{"scale", (*walker).scale},
	{"failed deploy", (*walker).failDeploy},
	{"lost node", (*walker).loseNode},
}

// walk takes each kind of step once in every round.
func walk(t *testing.T, steps int) {
	w := &walker{
		lab: newPushLab(t), random: testenv.Rand(t), versions: 1, nodesOf: map[string][]string{}, pending: map[string]bool{}, undoable: map[string]bool{},
		pushed: map[string]splice.State{}, rows: map[string]map[string]replicaRow{}, composed: map[string]map[string]bool{},
	}
	modules := []string{"blog", "shop", "wiki"}
	for _, module := range modules {
		w.nodesOf[module] = []string{"n1", "n2", "n3"}
	}
	w.verify()
	var order []int
	for i := range steps {
		if len(order) == 0 {
			order = w.random.Perm(len(walkSteps))
		}
		step, module := walkSteps[order[0]], modules[w.random.IntN(len(modules))]
		order = order[1:]
		t.Logf("step %d: %s, %s", i+1, step.name, module)
		step.take(w, module)
		w.verify()
		w.log = nil
	}
}

func (w *walker) rebuild(module string) {
	w.versions++
	w.build(module, fmt.Sprint(w.versions), func(m *schema.Manifest) {
		if w.random.IntN(2) == 0 {
			m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/mesh/" + module + "/key"}}
		}
	})
	w.pending[module] = true
}

func (w *walker) release(in api.ReleaseIn) {
	in.SoakSeconds = new(0)
	w.serve(w.start(in), api.ReleaseSucceeded)
	delete(w.pending, in.Module)
}

func (w *walker) deployNew(module string) {
	w.rebuild(module)
	w.release(api.ReleaseIn{Module: module, Batch: []string{"", "50%"}[w.random.IntN(2)]})
	w.undoable[module] = true
}

func (w *walker) rollBack(module string) {
	if !w.undoable[module] || w.pending[module] {
		w.deployNew(module)
		w.verify()
	}
	w.release(api.ReleaseIn{Module: module, Kind: api.ReleaseRollback})
	w.undoable[module] = false
}

func (w *walker) configure(module string) {
	reconciletest.Do(w.Mesh, api.ConfigChange, api.ConfigChangeIn{Module: module, Set: map[string]string{"LEVEL": fmt.Sprint(w.random.Int())}})
	w.pending[module] = true
}

func (w *walker) pushPending(module string) {
	w.rebuild(module)
	w.serve(w.pushWith(api.PushIn{SoakSeconds: new(0), Retry: true}, nodeNames...)[0].Release, api.ReleaseSucceeded)
	for module := range w.pending {
		w.undoable[module] = true
	}
	clear(w.pending)
}

// scale adds or removes a replica. It keeps two, so that one can be lost.
func (w *walker) scale(module string) {
	if w.pending[module] { // otherwise the new replica's version would not be composed
		w.deployNew(module)
		w.verify()
	}
	node := nodeNames[w.random.IntN(len(nodeNames))]
	switch nodes := w.nodesOf[module]; {
	case !slices.Contains(nodes, node):
		w.assign(module, node)
		w.nodesOf[module] = append(nodes, node)
	case len(nodes) > 2:
		w.unassign(module, node)
		w.nodesOf[module] = slices.DeleteFunc(nodes, func(other string) bool { return other == node })
	}
	w.release(api.ReleaseIn{Module: module, Kind: api.ReleaseScale})
	w.undoable[module] = false
}

func (w *walker) failDeploy(module string) {
	w.rebuild(module)
	nodes := w.nodesOf[module]
	w.broken = fmt.Sprintf("%s %s=%d", nodes[w.random.IntN(len(nodes))], module, w.versions)
	w.serve(w.start(api.ReleaseIn{Module: module, SoakSeconds: new(0)}), api.ReleaseRolledBack)
	w.broken = ""
}

func (w *walker) loseNode(module string) {
	w.powerOff(nodeNames[w.random.IntN(3)]) // not that of the database
	w.deployNew(module)
	w.powerOff("")
	w.respond()
}

// verify checks each declaration since the last call, and the rows. If nothing is pending, each node has exactly its desired state.
func (w *walker) verify() {
	w.T.Helper()
	w.plans(nodeNames...) // waits for the compositions
	for _, node := range nodeNames {
		desired, err := delivery.ReadComposed(w.T.Context(), w.Pool, node)
		w.check(err)
		if w.composed[node] == nil {
			w.composed[node] = map[string]bool{}
		}
		for module := range desired.Modules {
			w.composed[node][desired.Content(module)] = true
		}
		w.verifyNewDeclarations(node)
		w.wantRows(node, w.rows[node])
		changed := slices.DeleteFunc(splice.Changed(w.pushed[node], desired), func(module string) bool { return w.pending[module] })
		if len(changed) > 0 || (len(w.pending) == 0 && w.pushed[node].Hash != desired.Hash) {
			w.T.Fatalf("%s has %+v, want %+v; %v differ, and %v are pending",
				node, w.pushed[node], desired, changed, slices.Sorted(maps.Keys(w.pending)))
		}
	}
}

func (w *walker) verifyNewDeclarations(node string) {
	w.T.Helper()
	var all []splice.State
	w.check(w.Pool.QueryRow(w.T.Context(), `
SELECT jsonb_agg(body || jsonb_build_object('assignments', assignments) ORDER BY generation) FROM mesh.declarations WHERE node = $1 AND generation > $2`,
		node, w.pushed[node].Generation).Scan(&all))
	for _, sent := range all {
		hash, err := schema.HashDeclaration(sent.Declaration)
		w.check(err)
		w.check(pki.VerifyDeclaration(w.Config.DeclarationKey.Public().(ed25519.PublicKey), sent.Declaration))
		if hash != sent.Hash {
			w.T.Fatalf("generation %d of %s has the hash %s, want %s", sent.Generation, node, sent.Hash, hash)
		}
		for module := range sent.Modules {
			if !w.composed[node][sent.Content(module)] {
				w.T.Fatalf("generation %d of %s has %+v, which was never composed", sent.Generation, node, sent.ResourcesOf(module))
			}
		}
		w.rows[node] = rowsOf(sent, w.pushed[node], w.rows[node])
		w.pushed[node] = sent
	}
}
