package systemd

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

// slice is the systemd slice that groups the scope units of all services, so that they can be monitored and
// limited together.
const slice = "mesh.slice"

// unknownPropertyError is the D-Bus error with which systemd refuses a property that it does not know.
const unknownPropertyError = "org.freedesktop.DBus.Error.PropertyReadOnly"

// Scope describes a systemd scope unit for a service and its child processes. systemd only groups the
// processes; mesh-host supervises them.
type Scope struct {
	Name string // the service's resource ID, converted to a valid file name
	Pid  int
	Host string // systemd unit of the mesh-host that supervises the service
	// At shutdown, systemd sends Signal and kills the process if it is still running after Patience.
	Signal   syscall.Signal
	Patience time.Duration
}

// unitName returns the name of the systemd scope unit. The name includes the pid, to avoid a clash with the
// scope of the service's previous process. That old scope exists until its child processes exit and systemd
// removes it.
func (s Scope) unitName() string { return fmt.Sprintf("mesh-%s-%d.scope", s.Name, s.Pid) }

// Begin creates the systemd scope unit and moves the process s.Pid into it.
func (s Scope) Begin(ctx context.Context) error {
	return withConnection(ctx, "start "+s.unitName(), func(ctx context.Context, conn *dbus.Conn) error {
		return s.start(func(properties []dbus.Property) error {
			return runJob(ctx, func(done chan<- string) (int, error) {
				return conn.StartTransientUnitContext(ctx, s.unitName(), "fail", properties, done)
			})
		})
	})
}

// start calls startUnit with the scope's properties.
func (s Scope) start(startUnit func([]dbus.Property) error) error {
	property := func(name string, value any) dbus.Property {
		return dbus.Property{Name: name, Value: godbus.MakeVariant(value)}
	}
	properties := []dbus.Property{
		dbus.PropDescription(s.Name + " of the mesh"), dbus.PropSlice(slice),
		dbus.PropPids(uint32(s.Pid)), //nolint:gosec // pids fit in 32 bits
		// When the machine shuts down, systemd must stop mesh-host before this service. Otherwise mesh-host
		// would restart the service.
		dbus.PropBefore(s.Host),
		property("CollectMode", "inactive-or-failed"),
		property("KillSignal", int32(s.Signal)), //nolint:gosec // signal numbers fit in 32 bits
		property("TimeoutStopUSec", uint64(s.Patience.Microseconds())),
	}
	// By default, systemd stops the whole scope when the kernel kills one of its processes for lack of memory, such
	// as one backend of PostgreSQL. A systemd that does not know the property for scopes never does that.
	err := startUnit(append(properties, property("OOMPolicy", "continue")))
	var refusal godbus.Error
	if errors.As(err, &refusal) && refusal.Name == unknownPropertyError {
		return startUnit(properties)
	}
	return err
}
