// Package smallserver puts a mesh of one machine under disk and memory pressure, for tests on lab machines and in QEMU.
//
// The mesh is in /srv/mesh, and has the domain apps.test. It runs two applications from e2e/release/testdata/pressure: notes, which
// has a PostgreSQL database, and hog.
package smallserver

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// curlPage defines the shell function "page MODULE PATH".
const curlPage = `page() { curl --fail-with-body -sSk --max-time 30 --resolve "$1.apps.test:443:127.0.0.1" "https://$1.apps.test/$2"; }` + "\n"

// HogSuspended is part of the output of mesh doctor between [Server.FillDisk] and [Server.FreeDisk].
const HogSuspended = "suspended for filling it: hog"

// Server is one test's handle to the machine.
type Server struct {
	T testing.TB
	// Shell runs a script with sh -e as root, always in the same directory. It returns the output, and fails T if the script fails.
	Shell func(script string, args ...string) string
	// Timeout limits each wait.
	Timeout time.Duration
	// PollSeconds is the pause between checks, by the machine's clock. Faster polling would add to the pressure on the machine.
	PollSeconds int
}

// AwaitOutput repeats a script until it prints all the given texts. The script can call "page MODULE PATH".
func (s Server) AwaitOutput(script string, texts ...string) {
	s.T.Helper()
	var out string
	testenv.Eventually(s.T, s.Timeout, script+" prints "+strings.Join(texts, " and "), func() bool {
		out = s.Shell(curlPage + "(" + script + ") 2>&1 || true")
		for _, text := range texts {
			if !strings.Contains(out, text) {
				s.Shell(fmt.Sprint("sleep ", s.PollSeconds))
				return false
			}
		}
		return true
	}, func() string {
		return out + "\n" + s.Shell(`df -h /srv; docker ps -a
tail -30 /srv/mesh/node/state/host.log || journalctl -n 30 -u 'mesh-host*'
tail -100 /var/log/docker.log || journalctl -n 100 -u docker`)
	})
	s.T.Logf("%s\n%s", script, out)
}

// StartInContainer runs a script in the background in a module's container.
func (s Server) StartInContainer(module, script string) {
	s.T.Helper()
	s.Shell(`docker exec -d "$(docker ps -q --filter "label=mesh.module=$1")" sh -c "$2"`, module, script)
}

// WriteNotes inserts rows through the application notes, until stop returns the failures. It records the acknowledged rows.
func (s Server) WriteNotes() (stop func() (failures string)) {
	s.Shell(curlPage + `page notes cgi-bin/note >>acknowledged; touch /run/writing
note() { if body=$(page notes cgi-bin/note); then echo "$body"; else echo "$(date +%T) $body" >&2; fi; }
(flock 9; while [ -e /run/writing ]; do note; sleep 0.5; done) 9>/run/writer >>acknowledged 2>failures &`)
	return func() string { return s.Shell("rm -f /run/writing; flock /run/writer cat failures") }
}

// CheckNoNoteIsLost waits until notes accepts writes, and compares its rows with the acknowledged ones. No writer may be running.
func (s Server) CheckNoNoteIsLost() {
	s.T.Helper()
	s.AwaitOutput("page notes cgi-bin/note", "row ")
	s.AwaitOutput(`timeout 30 mesh exec notes -- sh -c 'psql "$DATABASE_URL" -Atc "TABLE notes"' >stored && echo "read all rows"`, "read all rows")
	// A power cut turns a line that has not reached the disk into zero bytes.
	if lost := s.Shell(`tr -d '\0' <acknowledged | sed 's/^row //' | grep -vxFf stored || true`); lost != "" {
		s.T.Errorf("lost rows:\n%s", lost)
	}
	s.T.Log(s.Shell("wc -l acknowledged"))
}

// WatchServers returns a check that none of Mesh's servers has restarted.
func (s Server) WatchServers() (check func()) {
	// A health check runs its server's program, so only the oldest process of each counts.
	const list = `pgrep -o beam.smp; pgrep -f 'postgres: checkpointe[r]'
for name in controller ingress registry catalogue; do pgrep -ox mesh-$name || true; done`
	before := s.Shell(list)
	return func() {
		if after := s.Shell(list); after != before {
			s.T.Errorf("the servers' processes = %q, want %q", after, before)
		}
	}
}

// StartTooManyWorkers has a module start small processes that need 2 GB together, and checks that only that module suffers.
func (s Server) StartTooManyWorkers(module string) {
	checkServers := s.WatchServers()
	s.StartInContainer(module, `for i in $(seq 35); do (dd if=/dev/zero bs=60M count=1 | sleep 15) & done; wait`)
	s.AwaitOutput("mesh doctor", "killed a process of "+module)
	s.Shell(`mesh restart "$1" -y`, module)
	checkServers()
}

// LeakMemory starts a process in hog that takes initialMB at once and then grows by 20 MB a second. It starts again when it is
// killed, until hog is restarted.
func (s Server) LeakMemory(initialMB int) {
	leak := fmt.Sprintf("dd if=/dev/zero bs=1000000 count=%d; while head -c 20000000 /dev/zero; do sleep 1; done", initialMB)
	s.StartInContainer("hog", "while :; do ("+leak+") | dd bs=1990M count=1 iflag=fullblock of=/dev/null; done")
}

// FillDisk has hog use most of the disk and then all of it. It checks the warning, and waits until hog is suspended.
// The controller must not count the disk as low yet.
func (s Server) FillDisk() {
	nextEvent := s.Shell("echo $(($(mesh events --type disk.low 2>/dev/null | grep -c node/n1) + 1))")
	s.Shell(`size=$(df -B1 --output=avail /srv | tail -1); mesh exec hog -- fallocate -l $((size - 900000000)) /www/upload`)
	s.AwaitOutput("mesh events --type disk.low | tail -n +"+nextEvent, "disk.low")
	s.AwaitOutput("mesh doctor", "node.disk", ": hog (")

	// As root, the writer also takes the blocks that ext4 reserves, and it takes whatever is freed.
	s.StartInContainer("hog", `i=0; while :; do fallocate -l 100000000 /www/upload$((i += 1)) || sleep 0.1; done`)
	s.AwaitOutput("mesh doctor", "no space left", HogSuspended)
}

// CheckFullDisk checks that the database works after [Server.FillDisk], and that Mesh reports the cause.
func (s Server) CheckFullDisk() {
	s.CheckNoNoteIsLost()
	s.AwaitOutput("mesh doctor", "the disk of /srv/mesh", HogSuspended)
	s.AwaitOutput("mesh events --type disk.full", "hog")
	s.AwaitOutput("mesh-genesis status --dir /srv/mesh | tail -1", "no space left")
}

// FreeDisk deletes hog's files, and waits until hog has resumed. The writer of [Server.FillDisk] must have ended.
func (s Server) FreeDisk() {
	s.Shell(`mesh exec hog -- sh -c 'rm /www/upload*'`)
	s.AwaitOutput("page hog", "version")
	s.AwaitOutput("mesh doctor | grep -c node.disk", "0")
}
