package services

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// serviceLabel starts the environment variable that identifies a service's process if its record is lost. The
// value is "<id> <spec> <state directory>". Child processes inherit it.
const serviceLabel = "MESH_SERVICE="

func formatServiceLabel(id, spec, state string) string {
	return serviceLabel + id + " " + spec + " " + state
}

// findLabelledProcesses returns the running services of a state directory, by id. If several session leaders
// share a label, the oldest is the service and the others are its descendants. Processes in other pid
// namespaces are skipped: they may belong to a simulated machine with the same state directory path.
func findLabelledProcesses(state string) map[string]record {
	found := map[string]record{}
	ownNamespace, _ := os.Readlink("/proc/self/ns/pid")
	names, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, name := range names {
		id, spec, matches := readLabel(name, state)
		if !matches {
			continue
		}
		if namespace, err := os.Readlink(filepath.Join(filepath.Dir(name), "ns", "pid")); err != nil || namespace != ownNamespace {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
		process, err := Identify(pid)
		if session, serr := unix.Getsid(pid); err != nil || serr != nil || session != pid || isLauncher(pid) {
			continue
		}
		if before, known := found[id]; !known || process.Start < before.Start {
			found[id] = record{ID: id, Spec: spec, ProcessID: process, Boot: bootID(), Since: time.Now().Unix()}
		}
	}
	return found
}

func readLabel(environ, state string) (id, spec string, matches bool) {
	text, err := os.ReadFile(environ)
	if err != nil {
		return "", "", false // the process has exited, or permission is denied
	}
	for variable := range strings.SplitSeq(string(text), "\x00") {
		if label, is := strings.CutPrefix(variable, serviceLabel); is {
			words := strings.SplitN(label, " ", 3)
			return words[0], words[min(1, len(words)-1)], len(words) == 3 && words[2] == state
		}
	}
	return "", "", false
}

// isLauncher reports whether a process is still a launcher. One left by a previous host is about to exit.
func isLauncher(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && strings.HasPrefix(string(line), launcherName+"\x00")
}

// adoptUnrecordedServices adopts running services that have no readable record. Their Program stays unknown
// until the next pass calls [Supervisor.Describe].
func (s *Supervisor) adoptUnrecordedServices() {
	for id, r := range findLabelledProcesses(s.config.State) {
		if known := s.units[id]; known != nil && known.proc != nil {
			continue
		}
		s.config.Log.Warn("adopting a running service whose record is lost", "resource", id, "pid", r.Pid)
		s.adoptService(r)
		if err := s.saveRecord(s.units[id]); err != nil {
			s.config.Log.Warn("failed to save service record", "resource", id, "error", err)
		}
	}
}

// Describe sets the program and trigger of a service that was adopted without a record.
func (s *Supervisor) Describe(id, trigger string, p Program) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.units[id]
	if u == nil || u.record.Program.Exec != "" {
		return nil
	}
	u.record.Program, u.record.Trigger = p, trigger
	return s.saveRecord(u)
}
