package host

import (
	"errors"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// applyServiceStep starts a service, replacing any running service with the same id, then starts its health
// check.
func (u *moduleUpdate) applyServiceStep(step Step, w DesiredResource) error {
	u.host.healthLog.markHealthPending(w, step)
	// Check the status again to avoid a needless restart: the supervisor may have restarted the service since
	// the snapshot was taken.
	before, now := u.snapshot.services[w.ID], u.host.supervisor.Status()[w.ID]
	if step.Action != Start || (!before.Running && !before.Ended && !now.Running) {
		done := u.turn.Note(w.ID + " to stop")
		err := u.host.startService(w, u.serviceProgram(w.Resource))
		done()
		if err != nil {
			return err
		}
		u.host.callFaultInjectionHook(PointService)
	}
	wait := u.newHealthWait(w, engine.Container{})
	wait.onHealthy = u.ready[w.ID].fire
	u.startHealthCheck(u.active, w, func() error {
		if err := u.awaitHealth(w, wait); err != nil {
			return err
		}
		return u.host.supervisor.Proved(w.ID)
	}, func() string { return u.host.supervisor.Tail(w.ID) })
	return nil
}

// startService starts a new process for w. With "handover", the old process runs until the new one is healthy.
func (h *Host) startService(w DesiredResource, program services.Program) error {
	if w.Handover {
		return h.supervisor.HandOver(w.ID, w.Spec, w.Trigger, program)
	}
	return h.supervisor.Start(w.ID, w.Spec, w.Trigger, program, nil)
}

// servicePath gives services the same PATH as a login shell.
const servicePath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// serviceProgram converts a declared service into the program that the supervisor runs, with paths resolved for this machine.
func (u *moduleUpdate) serviceProgram(r schema.Resource) services.Program {
	program := services.Program{
		Exec: u.paths.resolvePath(r.Exec), User: r.User, Restart: r.Restart, Directory: u.paths.resolvePath(r.Directory),
		StopSignal: r.StopSignal, StopTimeout: r.StopTimeout, Env: []string{servicePath},
	}
	if program.Directory == "" {
		program.Directory = "/"
	}
	for _, arg := range r.Args {
		program.Args = append(program.Args, u.paths.resolveArgument(arg))
	}
	for _, key := range slices.Sorted(maps.Keys(r.Env)) {
		program.Env = append(program.Env, key+"="+u.paths.resolveArgument(r.Env[key]))
	}
	return program
}

func (ob *observer) inspectServiceState(id string) (runState, error) {
	s, ok := ob.supervisor.Status()[id]
	if !ok {
		return runState{}, errors.New("service was removed during its health check")
	}
	return serviceRunState(s), nil
}

func serviceRunState(s services.Status) runState {
	v := runState{running: s.Running, ended: s.Ended, exitCode: s.LastExit, restarts: s.Restarts, pid: s.Pid}
	if s.Err != nil {
		v.startError = s.Err.Error()
	}
	return v
}
