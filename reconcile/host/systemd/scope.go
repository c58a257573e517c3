package systemd

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

// slice groups the scopes of all services, so that they can be monitored and limited together.
const slice = "mesh.slice"

// Scope describes a systemd scope unit for a service and its children. The host supervises the process, not
// systemd.
type Scope struct {
	Name string // the resource id, in file name form
	Pid  int
	Host string // the unit of the host that supervises it
	// At shutdown, systemd sends Signal and kills the process if it is still running after Patience.
	Signal   syscall.Signal
	Patience time.Duration
}

// unitName includes the pid, because the previous process's scope may still exist: systemd may not have
// collected it yet, or children may still run in it.
func (s Scope) unitName() string { return fmt.Sprintf("mesh-%s-%d.scope", s.Name, s.Pid) }

// Begin creates the scope and moves the process into it.
func (s Scope) Begin(ctx context.Context) error {
	property := func(name string, value any) dbus.Property {
		return dbus.Property{Name: name, Value: godbus.MakeVariant(value)}
	}
	properties := []dbus.Property{
		dbus.PropDescription(s.Name + " of the mesh"), dbus.PropSlice(slice),
		dbus.PropPids(uint32(s.Pid)), //nolint:gosec // a process id
		// At shutdown, stop the host first, or it would restart the service.
		dbus.PropBefore(s.Host),
		property("CollectMode", "inactive-or-failed"),
		property("KillSignal", int32(s.Signal)), //nolint:gosec // a signal
		property("TimeoutStopUSec", uint64(s.Patience.Microseconds())),
	}
	return withConnection(ctx, "start "+s.unitName(), func(ctx context.Context, conn *dbus.Conn) error {
		return runJob(ctx, func(done chan<- string) (int, error) {
			return conn.StartTransientUnitContext(ctx, s.unitName(), "fail", properties, done)
		})
	})
}
