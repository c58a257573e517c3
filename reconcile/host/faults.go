package host

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/schema"
)

// faultError is an error whose kind the host reports.
type faultError struct {
	error
	fault schema.Fault
}

func (e faultError) Unwrap() error { return e.error }

// faultOf returns the kind of an error, if it is known, and the application's output.
func faultOf(err error) schema.Fault {
	known, ok := errors.AsType[faultError](err)
	fault := known.fault
	if !ok && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) {
		fault.Reason = schema.FaultDiskFull
	}
	fault.Output = outputOf(err)
	return fault
}

// downloadError marks the error of a download, which may be nil, so that the version is not held back.
func downloadError(err error) error {
	if err == nil {
		return nil
	}
	return faultError{err, schema.Fault{Reason: cmp.Or(faultOf(err).Reason, schema.FaultDownloadFailed)}}
}

// exitFault describes the process's last exit.
func (v runState) exitFault() schema.Fault {
	if v.outOfMemory {
		return schema.Fault{Reason: schema.FaultOutOfMemory, ExitCode: v.exitCode, MemoryLimit: v.memoryLimit}
	}
	return schema.Fault{Reason: schema.FaultExited, ExitCode: v.exitCode}
}

// describeExit puts exitFault into words.
func (v runState) describeExit() string {
	switch {
	case v.outOfMemory && v.memoryLimit > 0:
		return "ran out of memory (limits.memory is " + units.BytesSize(float64(v.memoryLimit)) + ")"
	case v.outOfMemory:
		return "ran out of memory (the node has too little, and limits.memory is not set)"
	case v.exitCode != nil:
		return fmt.Sprintf("exited with code %d", *v.exitCode)
	}
	return "exited"
}

// exitError returns the error for a process that has exited and is not restarted.
func (v runState) exitError() error { return faultError{errors.New(v.describeExit()), v.exitFault()} }

// crashError returns the error for a process that does not stay up, given the symptom.
func (v runState) crashError(symptom string) error {
	switch {
	case v.outOfMemory:
		symptom = v.describeExit() + "; " + symptom
	case v.exitCode != nil:
		symptom += fmt.Sprintf(", last exit code %d", *v.exitCode)
	}
	return faultError{errors.New(symptom), v.exitFault()}
}

// mustServe reports whether others rely on a resource's process to keep running. Any other process may finish its work
// and exit with code 0.
func mustServe(r schema.Resource) bool {
	return !r.RunOnce && (len(r.Routes) > 0 || len(r.Ports) > 0 || (r.Health != nil && hasProbe(*r.Health)))
}

// describeCrashes describes a process's last exit, and how often it has been restarted.
func (v runState) describeCrashes() string {
	switch v.restarts {
	case 0:
		return v.describeExit()
	case 1:
		return v.describeExit() + "; restarted once"
	}
	return fmt.Sprintf("%s; restarted %d times", v.describeExit(), v.restarts)
}
