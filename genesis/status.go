package genesis

import (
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

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// loadSavedOptions sets Mesh, Node, Address and Engine from the existing host configuration.
func (in *Installer) loadSavedOptions() error {
	config, err := host.LoadConfig(in.hostLayout().ConfigFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the host has not been configured yet
	}
	if err != nil {
		return err
	}
	in.Mesh, in.Node, in.Address, in.Engine = config.Mesh, config.Node, config.Address, config.Engine
	return nil
}

// Status prints the progress of the installation in dir, its running services, its paths and the next step.
func Status(ctx context.Context, dir string, out io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	in := &Installer{Dir: dir, Out: out}
	journal, err := readJournal(in.layout())
	if err != nil {
		return err
	}
	if len(journal) == 0 {
		return fmt.Errorf("status: there is no installation in %s", dir)
	}
	if err := in.loadSavedOptions(); err != nil {
		return err
	}
	phases, verb := Phases(), "install"
	if exists(in.restoreStateFile()) {
		phases = RestorePhases()
		if !exists(in.handOverFile()) {
			verb = "restore"
		}
	}
	statuses := phaseStatuses(phases, journal)
	in.printPhases(statuses)
	report, hostErr := hostReport(ctx, in.hostLayout())
	in.printRunning(report, hostErr)
	in.printLocations()
	fmt.Fprintln(out, "\nnext: "+in.nextStep(verb, statuses, report, hostErr))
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

// phaseStatuses returns the latest state of each phase. Every run repeats all phases, so older entries do not
// matter.
func phaseStatuses(phases []string, journal []journalEntry) []phaseStatus {
	var statuses []phaseStatus
	for _, name := range phases {
		s := phaseStatus{name: name, state: phasePending}
		for _, e := range journal {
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

func (in *Installer) printPhases(statuses []phaseStatus) {
	table := tabwriter.NewWriter(in.Out, 0, 0, 2, ' ', 0)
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

func (in *Installer) printRunning(report schema.Report, err error) {
	fmt.Fprintln(in.Out)
	if err != nil {
		fmt.Fprintln(in.Out, "the host is not responding; its services may still be running")
		return
	}
	fmt.Fprintf(in.Out, "node %s of mesh %s at %s, host is running (process %d)\n", in.Node, in.Mesh, in.Address, host.Running(in.hostLayout()))
	for _, r := range report.Resources {
		if r.Type == schema.TypeService || r.Type == schema.TypeContainer {
			fmt.Fprintln(in.Out, strings.TrimRight(fmt.Sprintf("  %-10s %-10s %-24s %s", r.Phase, r.Type, r.ID, r.Message), " "))
		}
	}
}

// printLocations prints the controller's URL and those of the installation's paths that exist.
func (in *Installer) printLocations() {
	l := in.layout()
	if p, err := readPorts(l); err == nil && exists(in.handOverFile()) {
		fmt.Fprintf(in.Out, "\nmesh          https://%s:%s\n", in.Address, strconv.Itoa(p.Controller))
	} else {
		fmt.Fprintln(in.Out)
	}
	for _, place := range [][2]string{
		{"operator", l.operatorFile()},
		{"keys", l.keyFile("")},
		{"node's files", l.nodeRoot()},
		{"host's log", in.hostLayout().LogFile()},
		{"journal", l.journalFile()},
	} {
		if exists(place[1]) {
			fmt.Fprintf(in.Out, "%-13s %s\n", place[0], place[1])
		}
	}
}

// nextStep returns advice for the operator. verb is the subcommand that resumes an interrupted run.
func (in *Installer) nextStep(verb string, statuses []phaseStatus, report schema.Report, hostErr error) string {
	for _, s := range statuses {
		if s.state != phaseDone {
			return fmt.Sprintf("phase %s is not done (%s); run mesh-genesis %s again with the same options to resume", s.name, s.state, verb)
		}
	}
	if hostErr != nil {
		return fmt.Sprintf("start the host and the mesh with: %s run --root %s --detach", in.layout().programFile("mesh-host"), in.layout().nodeRoot())
	}
	for _, r := range report.Resources {
		if r.Message != "" {
			return fmt.Sprintf("%s is %s; see %s, or run mesh-genesis install again", r.ID, r.Phase, in.hostLayout().LogFile())
		}
	}
	return fmt.Sprintf("export MESH_CONTEXT=%s; mesh status", in.layout().operatorFile())
}
