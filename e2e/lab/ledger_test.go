package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The subtests lose machines and the mesh itself, so they have a lab of their own. Each leaves it healthy for the next.
func TestSoakLedgers(t *testing.T) {
	l := newLedgers(t)
	for _, c := range []struct {
		name string
		test func(*ledgers)
	}{
		{"returning node", (*ledgers).testReturningNode}, {"restored mesh", (*ledgers).testRestoredMesh},
		{"full disk", (*ledgers).testFullDisk}, {"cancellation", (*ledgers).testCancellation}, {"history", (*ledgers).testHistory},
	} {
		if !t.Run(c.name, func(sub *testing.T) { l.TB = sub; c.test(l) }) {
			break
		}
	}
	l.TB = t
}

// ledgers is a mesh with the control plane on m1, and the modules of package history on m2, m3 and m4.
type ledgers struct {
	shop
	version int // of the last commit

	mu     sync.Mutex
	writes []history.Write // by number; zero unless acknowledged
	times  []time.Time     // at which each was sent
	served map[string]int  // by module: the highest version that has responded
}

func newLedgers(t *testing.T) *ledgers {
	f := newFleet(t, startLedgerLab(t))
	l := &ledgers{shop: f.newShop(), served: map[string]int{}}
	l.nodes = []*lab.Machine{f.m2, f.m3, f.machine("m4")}
	l.write("journal/server", golden.Read(t, l.work+"/shop/server"))
	l.write("journal/module.json", golden.Read(t, "testdata/shop/journal.json"))
	l.commitVersion("shop", "good")
	l.commitVersion("journal", "good")
	l.waitFor("journal is built", func() bool { return l.succeeds("build", "journal") })
	if l.database("journal") == "" { // MESH_TEST_LAB may have them
		l.runMesh("assign", "postgres", "--node", "m3")
		l.runMesh("deploy", "postgres", "-y")
		l.runMesh("assign", "journal", "--node", "m3")
	}
	l.runMesh("node", "cordon", "m1")
	l.runMesh("deploy", "journal", "-y")
	l.runMesh("deploy", "shop", "--replicas", "3", "--heal", "-y")
	l.setBackupTarget()
	l.runMesh("backup", "run", "shop")
	l.runMesh("backup", "run", "journal")
	return l
}

func startLedgerLab(t *testing.T) *lab.Lab {
	labtest.SkipIfUnavailable(t)
	if name := os.Getenv("MESH_TEST_LAB"); name != "" {
		existing, err := lab.Open(name)
		fleet{TB: t}.must(err)
		return existing
	}
	started, err := lab.Up(t.Context(), lab.Config{Name: fmt.Sprintf("ledger-%d", os.Getpid()), Machines: 4, Checkout: "../..", Owned: true, Out: t.Output()})
	if started != nil {
		t.Cleanup(func() { fleet{TB: t}.must(started.Down(context.Background())) })
	}
	fleet{TB: t}.must(err)
	fleet{TB: t}.must(started.InstallMesh(t.Context()))
	return started
}

// commitVersion pushes a version of a module whose name contains kind, and returns its number.
func (l *ledgers) commitVersion(module, kind string) int {
	l.version = max(l.version+1, int(time.Now().Unix()))
	l.writeDockerfile(module, fmt.Sprintf("%s-%d", kind, l.version))
	l.runGit(l.work, "add", "--all")
	l.runGit(l.work, "commit", "-q", "-m", kind)
	l.runGit(l.work, "push", "-q", "--force", l.url, "HEAD:refs/heads/main")
	return l.version
}

func (l *ledgers) succeeds(args ...string) bool {
	_, err := l.tryRun(l.m1, "mesh", args...)
	return err == nil
}

// query decodes the JSON that a command prints, whatever its exit code.
func (l *ledgers) query(into any, args ...string) bool {
	out, _ := l.tryRun(l.m1, "mesh", append(args, "-o", "json", "--timeout", "10s")...)
	return testenv.DecodeJSON(out, into) == nil
}

// database returns the node of a module's database.
func (l *ledgers) database(module string) (node string) {
	var listed api.DatabaseListOut
	l.query(&listed, "database", "ls")
	for _, d := range listed.Databases {
		if d.Module == module {
			_, node, _ = strings.Cut(d.Provider, "@")
		}
	}
	return node
}

func (l *ledgers) replicaNodes(module string) (nodes []string) {
	var listed api.AssignmentListOut
	l.query(&listed, "call", "assignments/list", "{}")
	for _, a := range listed.Assignments {
		if a.Module == module {
			nodes = append(nodes, a.Node)
		}
	}
	return nodes
}

// request sends a request to a module through m's ingress, and notes the version that responds.
func (l *ledgers) request(m *lab.Machine, module, path, body string) (r replica, ok bool) {
	text, err := post(l.transport(m), module+".example.org"+path, body)
	if err != nil || json.Unmarshal([]byte(text), &r) != nil {
		return r, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.served[module] = max(l.served[module], r.version())
	return r, true
}

func (r replica) version() int {
	_, number, _ := strings.Cut(r.Release, "-")
	version, _ := strconv.Atoi(number)
	return version
}

// whileWriting runs action while a client for each module and ingress sends numbered writes.
func (l *ledgers) whileWriting(action func()) {
	ctx, stop := context.WithCancel(l.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for _, m := range l.nodes {
		for _, module := range history.Modules {
			clients.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) { // sets the request rate
					l.sendWrite(m, module)
				}
			})
		}
	}
	action()
}

func (l *ledgers) sendWrite(m *lab.Machine, module string) (acknowledged bool) {
	l.mu.Lock()
	number := len(l.writes)
	l.writes, l.times = append(l.writes, history.Write{}), append(l.times, time.Now())
	l.mu.Unlock()
	r, ok := l.request(m, module, "/write", strconv.Itoa(number))
	if !ok {
		return false
	}
	w := history.Write{Module: module, By: r.Node, File: module == "journal"}
	if database, err := url.Parse(r.DatabaseURL); err == nil {
		w.Database = l.nodes[slices.IndexFunc(l.nodes, func(n *lab.Machine) bool { return n.Address == database.Hostname() })].Name
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes[number] = w
	return true
}

// assertNoLostWrites checks that both modules work and have every write that is not excused. It then starts a new ledger.
func (l *ledgers) assertNoLostWrites(excused func(w history.Write, sent time.Time) bool) {
	l.Helper()
	for _, module := range history.Modules {
		m := l.machine(l.replicaNodes(module)[0])
		l.waitFor(module+" accepts a write", func() bool { return l.sendWrite(m, module) })
		numbers := func(path, body string) (all []int) {
			text, err := post(l.transport(m), module+".example.org"+path, body)
			l.must(err)
			for word := range strings.FieldsSeq(text) {
				number, _ := strconv.Atoi(word)
				all = append(all, number)
			}
			return all
		}
		rows, files, reported := numbers("/sql", "SELECT id FROM orders"), numbers("/files", ""), 0
		lost := history.Lost(l.writes, module, rows, files, func(number int) bool {
			reported++
			return excused != nil && excused(l.writes[number], l.times[number])
		})
		acknowledged := slices.DeleteFunc(slices.Clone(l.writes), func(w history.Write) bool { return w.Module != module })
		l.Logf("%s acknowledged %d writes; %d were reported as lost", module, len(acknowledged), reported-len(lost))
		if len(lost) > 0 {
			l.Errorf("%s has silently lost %d writes, from %s to %s", module, len(lost), lost[0], lost[len(lost)-1])
		}
	}
	clear(l.writes)
}

// followAdvice runs the first command that each finding of the given checks suggests, and returns their number.
func (l *ledgers) followAdvice(checks ...string) (count int) {
	l.Helper()
	var doctor api.SelfCheck
	l.waitFor("mesh doctor responds", func() bool { return l.query(&doctor, "doctor") && doctor.Findings != nil })
	for _, f := range doctor.Findings {
		if slices.Contains(checks, f.Check) {
			_, command, _ := strings.Cut(f.Fix, "mesh ")
			command, _, _ = strings.Cut(command, ",")
			l.Logf("%s\n  mesh %s", f.Message, command)
			l.runMesh(append(strings.Fields(command), "-y")...)
			count++
		}
	}
	return count
}

func (l *ledgers) waitHealthy() {
	l.Helper()
	var doctor api.SelfCheck
	testenv.Eventually(l, waitTimeout, "every node has applied its last push, and mesh doctor passes", func() bool {
		var listed api.NodeListOut
		pending := func(n api.Node) bool { return n.Applied != n.Pushed || time.Since(n.LastReport) > 20*time.Second }
		return l.query(&listed, "node", "ls") && !slices.ContainsFunc(listed.Nodes, pending) && l.query(&doctor, "doctor") && doctor.OK
	}, func() string { return fmt.Sprint(doctor, l.runMesh("node", "ls")) })
}

// blockBroker makes the broker ignore a machine, also after that has booted.
func (l *ledgers) blockBroker(m *lab.Machine) (unblock func()) {
	var ports map[string]int
	l.must(json.Unmarshal([]byte(l.mustRun(l.m1, "cat", "/srv/mesh/genesis/ports.json")), &ports))
	rule := []string{"INPUT", "-s", m.Address, "-p", "tcp", "--dport", strconv.Itoa(ports["broker"]), "-j", "DROP"}
	l.mustRun(l.m1, "iptables", append([]string{"-I"}, rule...)...)
	return func() { l.mustRun(l.m1, "iptables", append([]string{"-D"}, rule...)...) }
}

// fillDisk moves a host's state to a small file system, and keeps that full, because the host frees its reserve and restore points.
func (l *ledgers) fillDisk(m *lab.Machine) (free func()) {
	const state = "state=/var/lib/mesh/host; "
	l.mustRun(m, "sh", "-ec", state+`mesh-host stop; cp -a $state /tmp/state
mount -t tmpfs -o mode=700,size=$(($(du -sk $state | cut -f1) + 8192))k tmpfs $state; cp -a /tmp/state/. $state; rm -r /tmp/state
mesh-host run --detach; cd $state; cat /dev/zero >filler || true
setsid flock /tmp/filling sh -c 'while [ -e filler ]; do cat /dev/zero; sleep 0.1; done' </dev/null >>filler 2>/dev/null &`)
	return func() {
		l.mustRun(m, "sh", "-ec", state+`rm $state/filler; flock /tmp/filling true; mesh-host stop; cp -a $state /tmp/state
umount -l $state; cp -a /tmp/state/. $state; rm -r /tmp/state; mesh-host run --detach`)
	}
}

// backUpMesh returns a function that destroys the control plane, and restores it as it is now.
func (l *ledgers) backUpMesh() (restore func()) {
	file := fmt.Sprintf("/tmp/mesh-%d.backup", time.Now().UnixNano())
	l.waitFor("the mesh is backed up", func() bool { return l.succeeds("backup", "-o", file) })
	return func() {
		l.mustRun(l.m1, "mesh-genesis", "uninstall", "--dir", "/srv/mesh", "--yes")
		l.mustRun(l.m1, "mesh-genesis", "restore", "--dir", "/srv/mesh", "--file", file, "--key-file", recoveryKey, "--source", "/usr/src/mesh", "--offline")
	}
}
