package services

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// serviceLabel is the prefix of an environment variable that the host sets for every service:
// "MESH_SERVICE=<id> <definition hash> <state directory>". If a service's state file is lost, the host finds
// the process by this variable. Child processes inherit the variable.
const serviceLabel = "MESH_SERVICE="

func formatServiceLabel(id, spec, stateDir string) string {
	return serviceLabel + id + " " + spec + " " + stateDir
}

// findRunningServices scans /proc for this host's services and returns them by service ID. Each service has a
// MESH_SERVICE environment variable that contains its ID and stateDir.
//
// Child processes inherit the variable, so several processes can match one ID. The oldest session leader
// among them is taken as the service.
//
// Processes in other PID namespaces are skipped, because a simulated test machine may use the same stateDir.
func findRunningServices(stateDir string) map[string]serviceRecord {
	found := map[string]serviceRecord{}
	ownNamespace, _ := os.Readlink("/proc/self/ns/pid")
	names, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, name := range names {
		id, spec, matches := readServiceIdentityFromEnviron(name, stateDir)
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
			found[id] = serviceRecord{ID: id, Spec: spec, ProcessID: process, Boot: bootID(), Since: time.Now().Unix()}
		}
	}
	return found
}

func readServiceIdentityFromEnviron(environPath, stateDir string) (id, spec string, matches bool) {
	text, err := os.ReadFile(environPath)
	if err != nil {
		return "", "", false // the process has exited, or permission is denied
	}
	for variable := range strings.SplitSeq(string(text), "\x00") {
		if label, is := strings.CutPrefix(variable, serviceLabel); is {
			words := strings.SplitN(label, " ", 3)
			return words[0], words[min(1, len(words)-1)], len(words) == 3 && words[2] == stateDir
		}
	}
	return "", "", false
}

// isLauncher reports whether pid is a launcher: a helper process that has not yet executed the service's
// program. A launcher exits when the host that started it is gone, so a new host must not adopt it as a
// service.
func isLauncher(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && strings.HasPrefix(string(line), launcherName+"\x00")
}

// adoptUnrecordedServices finds running services whose state file is missing or unreadable, and supervises
// them again. Their command lines are unknown until the next update calls [Supervisor.Describe].
func (s *Supervisor) adoptUnrecordedServices() {
	for id, r := range findRunningServices(s.config.State) {
		if known := s.units[id]; known != nil && (known.proc != nil || known.record.handingOver()) {
			continue
		}
		s.config.Log.Warn("adopting a running service whose record is lost", "resource", id, "pid", r.Pid)
		s.adoptService(r)
		if err := s.saveServiceRecord(s.units[id]); err != nil {
			s.config.Log.Warn("failed to save service record", "resource", id, "error", err)
		}
	}
}

// Describe restores the program p and the restart trigger of a running service whose state file was lost. It
// does nothing if the service's program is already known.
//
// trigger is a hash of the resources that the service depends on. The service restarts when this hash
// changes.
func (s *Supervisor) Describe(id, trigger string, p Program) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.units[id]
	if u == nil || u.record.Program.Exec != "" {
		return nil
	}
	u.record.Program, u.record.Trigger = p, trigger
	return s.saveServiceRecord(u)
}
