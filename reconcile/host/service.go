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
	u.healthLog.markHealthPending(w, step)
	// Check the status again to avoid a needless restart: the supervisor may have restarted the service since
	// the snapshot was taken.
	before, now := u.snapshot.services[w.ID], u.supervisor.Status()[w.ID]
	if step.Action != Start || (!before.Running && !before.Ended && !now.Running) {
		done := u.turn.Note(w.ID + " to stop")
		err := startService(u.supervisor, w, u.serviceProgram(w.Resource))
		done()
		if err != nil {
			return err
		}
		u.callFaultInjectionHook(PointService)
	}
	wait := u.observer.newHealthWait(u.modulePlan, w, engine.Container{})
	wait.onHealthy = u.ready[w.ID].fire
	u.startHealthCheck(u.active, w, func() error {
		if err := u.awaitHealth(w, wait); err != nil {
			return err
		}
		return u.supervisor.Proved(w.ID)
	}, func() string { return u.supervisor.Tail(w.ID) })
	return nil
}

// startService starts a new process for w. With "handover", the old process runs until the new one is healthy.
func startService(supervisor *services.Supervisor, w DesiredResource, program services.Program) error {
	if w.Handover {
		return supervisor.HandOver(w.ID, w.Spec, w.Trigger, program)
	}
	return supervisor.Start(w.ID, w.Spec, w.Trigger, program, nil)
}

// servicePath gives services the same PATH as a login shell.
const servicePath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// serviceProgram converts a declared service into the program that the supervisor runs, with paths resolved for this machine.
func (p *modulePlan) serviceProgram(r schema.Resource) services.Program {
	program := services.Program{
		Exec: p.paths.resolvePath(r.Exec), User: r.User, Restart: r.Restart, Directory: p.paths.resolvePath(r.Directory),
		StopSignal: r.StopSignal, StopTimeout: r.StopTimeout, Env: []string{servicePath},
	}
	if program.Directory == "" {
		program.Directory = "/"
	}
	for _, arg := range r.Args {
		program.Args = append(program.Args, p.paths.resolveArgument(arg))
	}
	for _, key := range slices.Sorted(maps.Keys(r.Env)) {
		program.Env = append(program.Env, key+"="+p.paths.resolveArgument(r.Env[key]))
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
