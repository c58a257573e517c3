// Package status prints the progress and state of an installation.
package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/localnode"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// Print prints the progress of the installation in dir, its running services, its paths and the next step.
func Print(ctx context.Context, dir string, installPhases, restorePhases []string, out io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	l := layout.Layout{Dir: dir}
	entries, err := journal.Read(l)
	if err != nil {
		return err
	}
	if len(entries) == 0 {
		return fmt.Errorf("status: there is no installation in %s", dir)
	}
	config, err := host.LoadConfig(l.Host().ConfigFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the host may not be configured yet
		return err
	}
	phases, verb := installPhases, "install"
	if files.Exists(l.RestoreStateFile()) {
		phases = restorePhases
		if !l.HandedOver() || files.Exists(l.RecoveringFile()) {
			verb = "restore"
		}
	}
	statuses := latestPhaseStatuses(phases, entries)
	printPhases(out, statuses)
	report, hostErr := localnode.Report(ctx, l.Host())
	printHostStatus(out, l, config, report, hostErr)
	printURLAndPaths(out, l, config)
	fmt.Fprintln(out, "\nnext: "+cmp.Or(repairAdvice(l, config.Address), nextStepAdvice(l, verb, statuses, report, hostErr)))
	return nil
}

// phaseStatus is the latest state of a phase in the journal.
type phaseStatus struct {
	name, state, note string
	at                time.Time
	took              time.Duration
}

const (
	phasePending     = "to do"
	phaseInterrupted = "interrupted"
	phaseFailed      = "failed"
	phaseDone        = "done"
)

// latestPhaseStatuses returns the latest state of each installation phase. Every installer run repeats all phases,
// so older journal entries do not matter.
func latestPhaseStatuses(phases []string, entries []journal.Entry) []phaseStatus {
	var statuses []phaseStatus
	for _, name := range phases {
		s := phaseStatus{name: name, state: phasePending}
		for _, e := range entries {
			if e.Phase != name || e.Module != "" {
				continue
			}
			s.at, s.took, s.note = e.At, time.Duration(e.Millis)*time.Millisecond, e.Note
			switch {
			case e.Begun:
				s.state = phaseInterrupted
			case e.Error != "":
				s.state, s.note = phaseFailed, e.Error
			default:
				s.state = phaseDone
			}
		}
		statuses = append(statuses, s)
	}
	return statuses
}

func printPhases(out io.Writer, statuses []phaseStatus) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "PHASE\tSTATE\tWHEN\tTOOK\tNOTE")
	for _, s := range statuses {
		when, took := "-", "-"
		if !s.at.IsZero() {
			when = s.at.Local().Format(time.DateTime)
		}
		if s.state == phaseDone || s.state == phaseFailed {
			took = fmt.Sprintf("%.1fs", s.took.Seconds())
		}
		note, _, _ := strings.Cut(s.note, "\n")
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", s.name, s.state, when, took, dashIfEmpty(note))
	}
	_ = table.Flush()
}

func dashIfEmpty(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

func printHostStatus(out io.Writer, l layout.Layout, config host.Config, report schema.Report, hostErr error) {
	fmt.Fprintln(out)
	if hostErr != nil {
		fmt.Fprintln(out, "the host is not responding; its services may still be running")
		return
	}
	fmt.Fprintf(out, "node %s of mesh %s at %s, host is running (process %d)\n", config.Node, config.Mesh, config.Address, host.Running(l.Host()))
	faults := report.Faults()
	for _, r := range report.Resources {
		if r.Type == schema.TypeService || r.Type == schema.TypeContainer {
			message := schema.JoinOutput(r.Message, faults[r.ID].Output)
			fmt.Fprintln(out, strings.TrimRight(fmt.Sprintf("  %-10s %-10s %-24s %s", r.Phase, r.Type, r.ID, message), " "))
		}
	}
}

// printURLAndPaths prints the controller's URL and the paths of the installation's main files, such as its
// keys and logs. It skips paths that do not exist.
func printURLAndPaths(out io.Writer, l layout.Layout, config host.Config) {
	if p, err := ports.Read(l); err == nil && l.HandedOver() {
		fmt.Fprintf(out, "\nmesh          https://%s:%s\n", config.Address, strconv.Itoa(p.Controller))
	} else {
		fmt.Fprintln(out)
	}
	services, _ := l.ReadExternal() // the next installer run reports a damaged file
	for _, server := range services.Describe() {
		fmt.Fprintf(out, "%-13s %s (external)\n", server[0], server[1])
	}
	for _, place := range [][2]string{
		{"operator", l.OperatorFile()},
		{"keys", l.KeyFile("")},
		{"node's files", l.NodeRoot()},
		{"host's log", l.Host().LogFile()},
		{"journal", l.JournalFile()},
	} {
		if files.Exists(place[1]) {
			fmt.Fprintf(out, "%-13s %s\n", place[0], place[1])
		}
	}
}

// nextStepAdvice tells the operator what to do next. resumeCommand is the mesh-genesis subcommand that
// resumes an interrupted run.
func nextStepAdvice(l layout.Layout, resumeCommand string, statuses []phaseStatus, report schema.Report, hostErr error) string {
	if disk, full := host.DescribeFullDisk(l.Host(), report); full {
		return disk + "; run mesh-genesis repair --dir " + l.Dir
	}
	for _, s := range statuses {
		if s.state != phaseDone {
			return fmt.Sprintf("phase %s is not done (%s); run mesh-genesis %s again with the same options to resume", s.name, s.state, resumeCommand)
		}
	}
	if hostErr != nil {
		return fmt.Sprintf("start the host and the mesh with: %s run --root %s --detach", l.ProgramFile("mesh-host"), l.NodeRoot())
	}
	if files.Exists(l.RecoveringFile()) {
		return "the recovery is unfinished; repeat mesh setup --recover or mesh-genesis restore --from"
	}
	for _, r := range report.Resources {
		if r.Message != "" {
			return fmt.Sprintf("%s is %s; see %s, or run mesh-genesis install again", r.ID, r.Phase, l.Host().LogFile())
		}
	}
	return fmt.Sprintf("export MESH_CONTEXT=%s; mesh status", l.OperatorFile())
}
