package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// jobRecord is the state of a run on disk. Its secrets are still sealed.
type jobRecord struct {
	command.StartJobIn
	// Started is saved before the container is started. From then on, the host only observes the container.
	Started     bool               `json:"started,omitempty"`
	CancelledBy string             `json:"cancelledBy,omitempty"`
	StoppedAs   string             `json:"stoppedAs,omitempty"` // the run's state, if the host stopped the container
	Outcome     *command.JobStatus `json:"outcome,omitempty"`
	// Deadline replaces the timeout of a sandbox.
	Deadline         time.Time `json:"deadline,omitzero"`
	DeadlineRevision int       `json:"deadlineRevision,omitempty"`
	// Reported marks a record that remains until StartBy, so that a repeated command starts nothing.
	Reported bool `json:"reported,omitempty"`
}

// jobService has the parts of the host that jobs use.
type jobService struct {
	*environment
	archives       *archiveStore
	containerFiles *containerFileStore
	factory        *containerFactory
	gate           *dataGate
	logKeeper      *logKeeper
	node           *nodeState
	pathWriter     *pathWriter
	prefetcher     *imagePrefetcher
	protection     *protection
	resolver       *resourceResolver
	secrets        *redactor
	store          *artifactStore
}

// jobRunner runs jobs, independently of updates and of the broker connection.
type jobRunner struct {
	*jobService
	life    context.Context // ends when the host stops; the containers keep running
	publish func(context.Context, command.JobStatus) error
	running sync.WaitGroup

	mu      sync.Mutex
	records map[string]jobRecord
	cancels map[string]context.CancelFunc
}

var runIDPattern = regexp.MustCompile(`^[a-z0-9]{1,64}$`)

// startJobRunner resumes the runs of the previous host process. Wait for its running field after ctx is done.
func (js *jobService) startJobRunner(ctx context.Context, publish func(context.Context, command.JobStatus) error) *jobRunner {
	r := &jobRunner{jobService: js, life: ctx, publish: publish, records: map[string]jobRecord{}, cancels: map[string]context.CancelFunc{}}
	r.mu.Lock()
	defer r.mu.Unlock()
	names, _ := filepath.Glob(r.recordPath("*"))
	for _, name := range names {
		var record jobRecord
		if err := files.ReadJSON(name, &record); err != nil || name != r.recordPath(record.Run) {
			js.log.Warn("skipping damaged job record", "file", name, "error", err)
			continue
		}
		if r.records[record.Run] = record; !record.Reported {
			r.spawn(record)
		}
	}
	return r
}

func (r *jobRunner) recordPath(run string) string {
	return r.layout.statePath("jobs", run+".json")
}

func (r *jobRunner) handleStart(_ context.Context, order command.Order) (any, error) {
	var in command.StartJobIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	if r.engine == nil {
		return nil, command.Refuse(command.NotRunning, "node %s has no container engine", r.cfg.Node)
	}
	return nil, r.addIfNew(jobRecord{StartJobIn: in})
}

func (r *jobRunner) handleStop(_ context.Context, order command.Order) (any, error) {
	var in command.StopJobIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	by := cmp.Or(order.By, "the controller")
	// This command can overtake the one that starts the run.
	err := r.addIfNew(jobRecord{
		StartJobIn: command.StartJobIn{Run: in.Run, StartBy: order.Expires},
		Outcome:    &command.JobStatus{Run: in.Run, State: api.JobCancelled, Message: "cancelled by " + by},
	})
	if err != nil {
		return nil, err
	}
	return nil, r.update(in.Run, func(record *jobRecord) {
		record.CancelledBy = by
		if cancel := r.cancels[in.Run]; cancel != nil {
			cancel()
		}
	})
}

func (r *jobRunner) addIfNew(record jobRecord) error {
	if !runIDPattern.MatchString(record.Run) {
		return command.Refuse(command.Malformed, "invalid job run id %q", record.Run)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.records[record.Run]; known {
		return nil
	}
	if err := r.save(record); err != nil {
		return err
	}
	maps.DeleteFunc(r.records, func(run string, old jobRecord) bool {
		return old.Reported && clock.Now().After(old.StartBy) && os.Remove(r.recordPath(run)) == nil
	})
	r.records[record.Run] = record
	r.spawn(record)
	return nil
}

func (r *jobRunner) save(record jobRecord) error {
	name := r.recordPath(record.Run)
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), files.WriteJSON(name, record)); err != nil {
		return fmt.Errorf("save job run %s: %w", record.Run, err)
	}
	return nil
}

func (r *jobRunner) record(run string) jobRecord {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records[run]
}

// update changes a record under the lock. The change holds in memory even if it cannot be saved.
func (r *jobRunner) update(run string, change func(*jobRecord)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	record, known := r.records[run]
	if !known {
		return nil
	}
	change(&record)
	r.records[run] = record
	return r.save(record)
}

// spawn completes a run in the background. The caller holds r.mu.
func (r *jobRunner) spawn(record jobRecord) {
	wanted, cancel := context.WithCancel(r.life)
	r.cancels[record.Run] = cancel
	if record.CancelledBy != "" {
		cancel()
	}
	run := &jobRun{jobService: r.jobService, runner: r, in: record.StartJobIn, wanted: wanted}
	r.running.Go(func() {
		run.complete(r.life)
		r.mu.Lock()
		defer r.mu.Unlock()
		cancel()
		delete(r.cancels, record.Run)
	})
}
