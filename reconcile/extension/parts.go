package extension

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// The kinds of [Part].
const (
	KindDriver    = "driver"
	KindAttestor  = "attestor"
	KindEventSink = "event-sink"
	KindAuditSink = "audit-sink"
	// KindScheduler parts influence where reservations are placed.
	KindScheduler = "scheduler"
	// KindPoolPolicy is the kind of [Part] that validates a scheduling pool's policy.
	KindPoolPolicy = "pool-policy"
)

// Part is a pluggable component, such as a driver or an event sink, identified by kind:id@version. Create one
// with the constructor for its kind, such as [Driver] or [EventSink]. Register it in an extension or in
// [Config.Parts]; any extension can then use it.
type Part struct {
	Kind, ID, Version string
	value             any
}

func (p Part) String() string { return p.Kind + ":" + p.ID + "@" + p.Version }

// Driver wraps an implementation, such as a [SecretStore], in a [Part] that extensions can look up with
// [DriverOf].
func Driver[T any](id, version string, driver T) Part { return Part{KindDriver, id, version, driver} }

// DriverOf returns the driver of type T with the given id. If there are several versions, the last one
// registered wins.
func DriverOf[T any](from Registry, id string) (T, bool) {
	for _, part := range slices.Backward(from.Parts(KindDriver)) {
		if driver, ok := part.value.(T); ok && part.ID == id {
			return driver, true
		}
	}
	var none T
	return none, false
}

// Attestation describes a machine that is joining the mesh.
type Attestation struct {
	Node     string
	Address  string
	Identity []byte // ed25519 public key; the machine has proved that it holds the private key
	Labels   map[string]string
}

// AttestorFunc decides whether a machine may join the mesh. To reject the machine, return an error; the
// machine receives the error text. Each call has a ten-second timeout. The machine's invitation stays locked
// during the call.
type AttestorFunc func(ctx context.Context, machine Attestation) error

// Attestor wraps attest as a [Part] for registration. The controller calls attest to decide whether a machine
// may join the mesh.
func Attestor(id, version string, attest AttestorFunc) Part {
	return Part{KindAttestor, id, version, attest}
}

// Attest asks each registered [AttestorFunc] whether to trust the machine. It returns an error as soon as one
// rejects it.
func Attest(ctx context.Context, from Registry, machine Attestation) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, part := range from.Parts(KindAttestor) {
		if err := part.value.(AttestorFunc)(ctx, machine); err != nil {
			return &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("%s rejected node %s: %v", part, machine.Node, err)}
		}
	}
	return nil
}

// EventSinkFunc receives events in order, at least once. A batch is redelivered after an error, and may be
// redelivered after a controller stops.
type EventSinkFunc func(ctx context.Context, events []Entry) error

// EventSink wraps sink as a [Part] for registration. The controller passes every event to sink.
func EventSink(id, version string, sink EventSinkFunc) Part {
	return Part{KindEventSink, id, version, sink}
}

// AuditSinkFunc receives audit records in order, at least once, as [EventSinkFunc] does for events.
type AuditSinkFunc func(ctx context.Context, records []AuditRecord) error

// AuditSink returns a part that receives every audit record.
func AuditSink(id, version string, sink AuditSinkFunc) Part {
	return Part{KindAuditSink, id, version, sink}
}

// Scheduler wraps a scheduler plugin created by [placement.Define] as a [Part], so that it can be registered.
func Scheduler(plugin placement.Plugin) Part { return Part{KindScheduler, plugin.ID(), "1", plugin} }

// Schedulers returns the scheduler plugins in registration order.
func Schedulers(from Registry) []placement.Plugin {
	var plugins []placement.Plugin
	for _, part := range from.Parts(KindScheduler) {
		plugins = append(plugins, part.value.(placement.Plugin))
	}
	return plugins
}

// PoolPolicyFunc returns an error to reject a pool's policy. An [api.Error] reaches the caller unchanged.
type PoolPolicyFunc func(ctx context.Context, policy map[string]json.RawMessage, pool PoolDevices) error

// PoolDevices is the device class and sharing mode of a pool.
type PoolDevices struct{ Class, Sharing string }

// PoolPolicy wraps validate in a [Part] that an extension can register. The controller calls validate before
// it stores a node pool's policy settings.
func PoolPolicy(id, version string, validate PoolPolicyFunc) Part {
	return Part{KindPoolPolicy, id, version, validate}
}

// CheckPoolPolicy runs the registered policy validators and returns the first error.
func CheckPoolPolicy(ctx context.Context, from Registry, policy map[string]json.RawMessage, pool PoolDevices) error {
	for _, part := range from.Parts(KindPoolPolicy) {
		err := part.value.(PoolPolicyFunc)(ctx, policy, pool)
		if apiErr := (*api.Error)(nil); err != nil && !errors.As(err, &apiErr) {
			return &api.Error{Code: api.CodeInvalidInput, Message: "policy: " + err.Error()}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// AuditSinks returns the audit sinks in parts, keyed by kind:id. The key omits the version, so that an
// upgraded sink continues from the same position in the audit log.
func AuditSinks(parts []Part) map[string]AuditSinkFunc { return sinksOfType[AuditSinkFunc](parts) }

func sinksOfType[T any](parts []Part) map[string]T {
	found := map[string]T{}
	for _, part := range parts {
		if sink, ok := part.value.(T); ok {
			found[part.Kind+":"+part.ID] = sink
		}
	}
	return found
}

// registerParts validates and registers components such as drivers and sinks. owner appears in error
// messages; it is the extension's name, or "the program" for Config.Parts.
func (r *registration) registerParts(owner string, parts []Part) {
	for _, part := range parts {
		if part.value == nil || part.ID == "" || part.Version == "" {
			r.addProblem("%s: part %s must be created by its constructor, with an id and a version", owner, part)
			continue
		}
		if plugin, ok := part.value.(placement.Plugin); ok {
			if err := plugin.Check(); err != nil {
				r.addProblem("%s: scheduler plugin %s: %w", owner, part.ID, err)
			}
		}
		if other, ok := r.parts[part.String()]; ok {
			r.addProblem("%s and %s both register the part %s", other, owner, part)
			continue
		}
		r.parts[part.String()] = owner
		r.allParts = append(r.allParts, part)
	}
}
