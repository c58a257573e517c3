package services

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/reconcile/command"
)

const (
	maxLog = 10 << 20
	// maxPreviousLog is more than a response can hold, so that a reader can tell that the start is missing.
	maxPreviousLog = command.MaxOutput + 1
)

func (s *Supervisor) logFile(id string) string {
	return filepath.Join(s.logs, serviceFileName(id)+".log")
}

// PreviousLog returns the path of the file that holds the end of a service's previous run, given the path of its
// log. The file does not exist until the service has been started twice.
func PreviousLog(log string) string { return log + ".previous" }

// startNewLogRun is called before each run of a service. All runs append to one log, so it copies the end of the
// last run to [PreviousLog] and notes where the next one starts.
func (s *Supervisor) startNewLogRun(r *serviceRecord) {
	log := s.logFile(r.ID)
	info, err := os.Stat(log)
	if err == nil {
		if hasRun := r.Since != 0; hasRun {
			err = copyLogRange(log, PreviousLog(log), max(min(r.LogStart, info.Size()), info.Size()-maxPreviousLog), info.Size())
		}
		r.LogStart = info.Size()
	}
	if err != nil {
		s.config.Log.Warn("failed to retain the log of a service's previous run", "resource", r.ID, "error", err)
	}
}

// LogOf returns the path of a service's log, or "" if there is no such service.
func (s *Supervisor) LogOf(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.units[id] == nil {
		return ""
	}
	return s.logFile(id)
}

// Tail returns the end of a service's log, at most 2 KiB.
func (s *Supervisor) Tail(id string) string {
	f, err := os.Open(s.logFile(id))
	if err != nil {
		return ""
	}
	defer f.Close()
	const size = 2 << 10
	info, err := f.Stat()
	cut := err == nil && info.Size() > size
	if cut {
		_, _ = f.Seek(-size, io.SeekEnd)
	}
	data, _ := io.ReadAll(io.LimitReader(f, size))
	if _, whole, ok := strings.Cut(string(data), "\n"); cut && ok && whole != "" {
		return strings.TrimSpace(whole) // drop the partial first line
	}
	return strings.TrimSpace(string(data))
}

// copyLogRange replaces the file to with the bytes of a log from offset begin up to end.
func copyLogRange(from, to string, begin, end int64) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, io.NewSectionReader(f, begin, end-begin))
	return errors.Join(err, out.Close())
}

// TrimLogs rotates oversized service logs. It copies the end of each to a ".1" file and truncates the
// original in place, because the service keeps it open. Output written between the two steps is lost.
func (s *Supervisor) TrimLogs() {
	names, _ := filepath.Glob(filepath.Join(s.logs, "*.log"))
	for _, name := range names {
		info, err := os.Stat(name)
		if err != nil || info.Size() < maxLog {
			continue
		}
		if err := copyLogRange(name, name+".1", info.Size()-maxLog, info.Size()); err == nil {
			s.truncateLog(name)
		}
	}
}

// truncateLog empties a log, after which its service's current run starts at offset 0.
func (s *Supervisor) truncateLog(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if os.Truncate(name, 0) != nil {
		return
	}
	for id, u := range s.units {
		if s.logFile(id) == name && u.record.LogStart > 0 {
			u.record.LogStart = 0
			if err := s.saveServiceRecord(u); err != nil {
				s.config.Log.Warn("failed to record a log rotation", "resource", id, "error", err)
			}
		}
	}
}
