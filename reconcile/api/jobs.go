package api

import "time"

// API methods for running jobs and reading their history.
var (
	// JobList lists the modules' jobs.
	JobList = Call[JobListIn, JobListOut]{"jobs", "list", "mesh:jobs:read", Query}
	// JobRuns lists the runs of jobs.
	JobRuns = Call[JobRunsIn, JobRunsOut]{"jobs", "runs", "mesh:jobs:read", Query}
	// JobStart runs a job now.
	JobStart = Call[JobStartIn, JobRun]{"jobs", "start", "mesh:jobs:run", Mutation}
	// JobCancel cancels a run of a job.
	JobCancel = Call[JobRunRef, JobRun]{"jobs", "cancel", "mesh:jobs:run", Mutation}
	// JobLog returns the log of a run, and can wait for more.
	JobLog = Call[JobLogIn, JobLogOut]{"jobs", "log", "mesh:jobs:logs", Query}
)

// States of a [JobRun]. A run in any state after JobRunning has ended.
const (
	JobPending   = "pending" // the container has not started yet
	JobRunning   = "running"
	JobSucceeded = "succeeded"
	JobFailed    = "failed" // exited with a code other than 0, or could not start
	JobTimedOut  = "timed-out"
	JobCancelled = "cancelled"
	JobSkipped   = "skipped" // was due while an earlier run was in progress
	JobUnknown   = "unknown" // may or may not have done its work; replaced if the node reports the outcome later
)

// Triggers of a [JobRun].
const (
	TriggerRelease  = "release"
	TriggerSchedule = "schedule"
	TriggerManual   = "manual"
)

// Job is a deployed job.
type Job struct {
	Module   string    `json:"module"`
	Name     string    `json:"name"` // name of the job within its module
	Trigger  string    `json:"trigger"`
	Schedule string    `json:"schedule,omitempty"` // cron expression
	TimeZone string    `json:"timeZone,omitempty"` // of the schedule; empty means UTC
	Next     time.Time `json:"next,omitzero"`      // the next scheduled run
	Last     *JobRun   `json:"last,omitempty"`     // the latest run
}

// JobRun is one run of a job.
type JobRun struct {
	ID       string    `json:"id"`
	Module   string    `json:"module"`
	Job      string    `json:"job"` // name of the job within its module
	Node     string    `json:"node,omitempty"`
	Trigger  string    `json:"trigger"`
	By       string    `json:"by,omitempty"`
	State    string    `json:"state"`
	ExitCode *int      `json:"exitCode,omitempty"` // set once the container has exited
	Message  string    `json:"message,omitempty"`  // why the run is waiting or did not succeed
	Created  time.Time `json:"created"`
	Started  time.Time `json:"started,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`
}

// Done reports whether the run has ended.
func (r JobRun) Done() bool { return r.State != JobPending && r.State != JobRunning }

// JobListIn selects jobs.
type JobListIn struct {
	Module string `json:"module,omitempty"` // only this module's jobs; empty matches all
}

// JobListOut lists jobs, sorted by module and name.
type JobListOut struct {
	Jobs []Job `json:"jobs"`
}

// JobRunsIn filters runs. An empty field matches all.
type JobRunsIn struct {
	Module string `json:"module,omitempty"` // only the runs of this module's jobs
	Job    string `json:"job,omitempty"`    // only the runs of jobs with this name
	Limit  int    `json:"limit,omitempty"`  // default 20, at most 1000
}

// JobRunsOut lists runs, newest first.
type JobRunsOut struct {
	Runs []JobRun `json:"runs"`
}

// JobStartIn starts a deployed job.
type JobStartIn struct {
	Module string `json:"module"`
	Job    string `json:"job"`            // name of the job within its module
	Node   string `json:"node,omitempty"` // by default the controller chooses one of the module's nodes
}

// JobRunRef identifies a run.
type JobRunRef struct {
	Module string `json:"module"`
	Job    string `json:"job,omitempty"` // name of the job; empty matches any job of the module
	ID     string `json:"id,omitempty"`  // ID of the run; empty selects the latest run that was not skipped
}

// JobLogIn requests a run and its log.
type JobLogIn struct {
	JobRunRef
	From int64 `json:"from,omitempty"` // the previous response's Next
	Wait bool  `json:"wait,omitempty"` // wait up to 10 s for more output or a change of state
}

// JobLogOut holds a run and the requested part of its log.
type JobLogOut struct {
	Run  JobRun `json:"run"`
	Text string `json:"text"`          // the output from [JobLogIn.From] on
	Cut  bool   `json:"cut,omitempty"` // some output before Text is no longer stored
	Next int64  `json:"next"`          // pass it as From in the next request
}
