package releases_test

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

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
	pushed    map[string]sentDeclaration
	changedIn map[string]map[string]int64
	composed  map[string]map[string]bool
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
		pushed: map[string]sentDeclaration{}, changedIn: map[string]map[string]int64{}, composed: map[string]map[string]bool{},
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
		rows := w.readNode(node)
		if w.composed[node] == nil {
			w.composed[node] = map[string]bool{}
		}
		for _, module := range rows.Wanted.Modules() {
			w.composed[node][rows.Wanted.Content(module)] = true
		}
		w.verifyNewDeclarations(node)
		last := w.pushed[node]
		if got := rows.Join().Hash; got != last.Hash {
			w.T.Fatalf("the sent parts of %s join to %s, want its last declaration %s", node, got, last.Hash)
		}
		for module := range last.Modules {
			if rows.ChangedIn[module] != w.changedIn[node][module] || rows.Version(module).Key() != last.set.Version(module).Key() {
				w.T.Fatalf("%s has %s as %v since generation %d, want %v since %d",
					node, module, rows.Version(module), rows.ChangedIn[module], last.set.Version(module), w.changedIn[node][module])
			}
		}
		changed := slices.DeleteFunc(parts.Changed(last.set, rows.Wanted), func(module string) bool { return w.pending[module] })
		if len(changed) > 0 || (len(w.pending) == 0 && last.Hash != rows.WantedHash) {
			w.T.Fatalf("%s has %+v, want %+v; %v differ, and %v are pending",
				node, last.Declaration, rows.Wanted.Declaration(), changed, slices.Sorted(maps.Keys(w.pending)))
		}
	}
}

func (l *lab) readNode(name string) parts.Node {
	l.T.Helper()
	node, err := delivery.ReadPushed(l.T.Context(), l.Pool, name)
	l.check(err)
	return node
}

type sentDeclaration struct {
	schema.Declaration
	Assignments []api.Assignment
	set         parts.Set
}

// inputsOf returns all that makes a host apply a module again.
func (d sentDeclaration) inputsOf(module string) []any {
	resources := slices.DeleteFunc(slices.Clone(d.Resources), func(r schema.Resource) bool { return schema.ModuleOf(r.ID) != module })
	return []any{d.Modules[module], d.Retries[module], resources}
}

func (w *walker) verifyNewDeclarations(node string) {
	w.T.Helper()
	var all []sentDeclaration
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
		sent.set, err = parts.Split(sent.Declaration, sent.Assignments)
		w.check(err)
		if w.changedIn[node] == nil {
			w.changedIn[node] = map[string]int64{}
		}
		for module := range sent.Modules {
			if !reflect.DeepEqual(sent.inputsOf(module), w.pushed[node].inputsOf(module)) {
				w.changedIn[node][module] = sent.Generation
			}
			if !w.composed[node][sent.set.Content(module)] {
				w.T.Fatalf("generation %d of %s has %+v, which was never composed", sent.Generation, node, sent.set.ResourcesOf(module))
			}
		}
		w.pushed[node] = sent
	}
}
