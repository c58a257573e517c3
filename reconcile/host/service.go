package host

import (
	"errors"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// switchService starts a service in place of the one with its id, and starts watching it.
func (u *moduleUpdate) switchService(step Step, w Wanted) error {
	u.doubt(w, step)
	// The supervisor may have restarted a service that was down when it was observed.
	before, now := u.sight.services[w.ID], u.supervisor.Status()[w.ID]
	if step.Action != Start || !before.Running && !before.Ended && !now.Running {
		if err := u.supervisor.Start(w.ID, w.Spec, w.Trigger, u.program(w.Resource), nil); err != nil {
			return err
		}
		u.at(PointService)
	}
	look := func() (vital, error) { return u.serviceVital(w.ID) }
	u.watch(u.active, w, func() error {
		if err := u.awaitHealth(w, u.paths.health(w, engine.Container{}), "", look); err != nil {
			return err
		}
		return u.supervisor.Proved(w.ID) // drops a fallback that an older host recorded
	}, func() string { return u.supervisor.Tail(w.ID) })
	return nil
}

// A service finds programs where a login would.
const servicePath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

func (p *pass) program(r schema.Resource) services.Program {
	program := services.Program{
		Exec: p.paths.real(r.Exec), User: r.User, Restart: r.Restart, Directory: p.paths.real(r.Directory),
		StopSignal: r.StopSignal, StopTimeout: r.StopTimeout, Env: []string{servicePath},
	}
	if program.Directory == "" {
		program.Directory = "/"
	}
	for _, word := range r.Args {
		program.Args = append(program.Args, p.paths.argument(word))
	}
	for _, key := range slices.Sorted(maps.Keys(r.Env)) {
		program.Env = append(program.Env, key+"="+p.paths.argument(r.Env[key]))
	}
	return program
}

func (h *Host) serviceVital(id string) (vital, error) {
	s, ok := h.supervisor.Status()[id]
	if !ok {
		return vital{}, errors.New("it was removed meanwhile")
	}
	return serviceVital(s), nil
}

func serviceVital(s services.Status) vital {
	v := vital{running: s.Running, ended: s.Ended, exit: s.LastExit, restarts: s.Restarts}
	if s.Err != nil {
		v.problem = s.Err.Error()
	}
	return v
}
