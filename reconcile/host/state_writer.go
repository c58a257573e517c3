package host

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
)

const (
	// lastReportFile has a [lastReport]. It overrides the state file if its sequence number is higher.
	lastReportFile = "last-report.json"
	// lastReportSize is fixed and within one sector, which a disk overwrites atomically.
	lastReportSize = 128
)

// lastReport is the part of the [state] that changes with every report.
type lastReport struct {
	Sequence int64     `json:"sequence"`
	Serving  time.Time `json:"serving,omitzero"`
}

// stateWriter saves the state durably. Replacing a file takes two commits of the file system's journal, so if only
// the [lastReport] has changed, it overwrites that in place.
type stateWriter struct {
	saved         []byte // the state file's content without the lastReport; nil if unknown
	hasLastReport bool   // this process has created lastReportFile
}

func (w *stateWriter) save(layout Layout, s state) error {
	rest := s
	rest.Sequence = 0
	rest.Serving = time.Time{}
	encoded, err := json.Marshal(rest)
	if err != nil {
		return err
	}
	if bytes.Equal(encoded, w.saved) {
		err := w.saveLastReport(layout.statePath(lastReportFile), lastReport{Sequence: s.Sequence, Serving: s.Serving})
		w.hasLastReport = err == nil
		return err
	}
	w.saved = nil
	if err := files.WriteJSON(layout.statePath(stateFile), s); err != nil {
		return err
	}
	w.saved = encoded
	return nil
}

func (w *stateWriter) saveLastReport(name string, last lastReport) error {
	encoded, err := json.Marshal(last)
	if err != nil {
		return err
	}
	padded := fmt.Appendf(nil, "%-*s", lastReportSize, encoded)
	if !w.hasLastReport {
		return files.Write(name, padded, 0o600, files.KeepOwner)
	}
	file, err := os.OpenFile(name, os.O_WRONLY|syscall.O_DSYNC, 0)
	if err != nil {
		return err
	}
	_, err = file.Write(padded)
	return errors.Join(err, file.Close())
}

// applyLastReport updates a state that was read from the state file. After damage, it assumes that the node has served until now.
func applyLastReport(layout Layout, s *state) {
	var last lastReport
	err := files.ReadJSON(layout.statePath(lastReportFile), &last)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		last = lastReport{Sequence: clock.Now().UnixMicro(), Serving: clock.Now().UTC()}
	}
	if last.Sequence > s.Sequence {
		s.Sequence = last.Sequence
		s.Serving = last.Serving
	}
}
