package host

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/succession"
	"github.com/mesh-control/mesh/schema"
)

// Config is the host's configuration. It is written as a JSON file with mode 0600 when the node joins.
type Config struct {
	Mesh    string `json:"mesh"`
	Node    string `json:"node"`
	Address string `json:"address,omitempty"` // where other nodes reach this one
	// Broker is the node's broker credential. If nil, the host only accepts local commands.
	Broker *schema.Credential `json:"broker,omitempty"`
	// DeclarationKey is the controller's ed25519 public key, with which the host verifies declarations.
	DeclarationKey []byte `json:"declarationKey"`
	// Engine is the container engine's address, such as "unix:///run/docker.sock". Empty means no engine.
	Engine string `json:"engine,omitempty"`
	// Epoch is the lowest declaration epoch that the host accepts.
	Epoch int64 `json:"epoch,omitempty"`
	// ProxyPort is the port on 127.0.0.1 through which the engine pulls from the mesh's registry. The default
	// is 5055.
	ProxyPort int `json:"proxyPort,omitempty"`
	// ReportSeconds is the interval between reports when nothing changes. The default is 15.
	ReportSeconds int `json:"reportSeconds,omitempty"`
	// PruneSeconds is the interval at which the host removes the images and archives that it has not needed for
	// that long. The default is 600; a negative value disables automatic pruning.
	PruneSeconds int `json:"pruneSeconds,omitempty"`
	// Refuse lists command kinds, such as "resource.exec", that this host rejects from any sender.
	Refuse []string `json:"refuse,omitempty"`
	// LeaveFirewall stops the host from adding any rules, also those that close the node's internal ports.
	LeaveFirewall bool `json:"leaveFirewall,omitempty"`
	// LeaveDiskAndMemory stops mesh-host from setting Protect.
	LeaveDiskAndMemory bool `json:"leaveDiskAndMemory,omitempty"`

	Version string `json:"-"`
	// Program identifies the running binary, as returned by [succession.Elect].
	//
	// Succession lets the host upgrade itself. If it is set, [Host.Run] may return [ErrHandover], and the
	// caller must then start the new host binary.
	Program    succession.Program `json:"-"`
	Succession bool               `json:"-"`
	// Protect makes [Host.Run] hold a disk reserve, and act on shortages of disk space and memory.
	Protect bool `json:"-"`
	// Fault, if set, is called at every fault injection [Point]. Tests use it to kill the process at that
	// point.
	Fault func(Point) `json:"-"`
}

// Defaults for [Config].
const (
	defaultProxyPort      = 5055
	defaultReportInterval = 15 * time.Second
)

// LoadConfig reads and validates a configuration file.
func LoadConfig(name string) (Config, error) {
	var c Config
	if err := files.ReadJSON(name, &c); err != nil {
		return c, fmt.Errorf("load host configuration: %w", err)
	}
	return c, c.validate()
}

// SaveConfig writes a configuration file with mode 0600.
func SaveConfig(name string, c Config) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	return files.WriteJSON(name, c)
}

func (c Config) validate() error {
	if c.Node == "" {
		return errors.New("invalid host configuration: node name is missing")
	}
	if len(c.DeclarationKey) != ed25519.PublicKeySize {
		return errors.New("invalid host configuration: declarationKey is not an ed25519 public key")
	}
	return nil
}

// ProxyAddress returns the address of the local registry proxy. The container engine pulls the mesh's images
// through the proxy, so their names start with this address.
func (c Config) ProxyAddress() string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(cmp.Or(c.ProxyPort, defaultProxyPort)))
}

func (c Config) reportInterval() time.Duration {
	if c.ReportSeconds == 0 {
		return defaultReportInterval
	}
	return time.Duration(c.ReportSeconds) * time.Second
}

// Point is a fault injection point between two changes that an update makes to the machine.
type Point string

// Fault injection points, in the order in which an update reaches them.
const (
	PointAccepted    Point = "accepted"     // the declaration is on disk, but its broker message is not acknowledged
	PointStaged      Point = "staged"       // a module's images and archives are downloaded, but no resource has changed yet
	PointFile        Point = "file"         // a file is written, but not yet recorded as created by this host
	PointUnpacked    Point = "unpacked"     // an archive is unpacked but its symlink is not switched
	PointArchive     Point = "archive"      // an archive's symlink is switched to the new version, but the host has not yet saved that fact
	PointCreated     Point = "created"      // the new container is created and the old one still runs
	PointSetAside    Point = "set-aside"    // the old container is set aside and the new one is not renamed yet
	PointStarted     Point = "started"      // the new container runs but has not passed its health check
	PointHeld        Point = "held"         // a service's process exists, but its pid is not yet saved to disk
	PointRecorded    Point = "recorded"     // a service's pid is saved to disk, but the process has not yet executed the service's program
	PointService     Point = "service"      // a service runs but has not passed its health check
	PointProved      Point = "proved"       // the new version has passed its health check, but the previous version is not yet removed
	PointCommitted   Point = "committed"    // the module's new version is recorded as working, but its old containers are not yet removed
	PointRollingBack Point = "rolling-back" // the decision to roll back is saved, but nothing is restored yet
	PointRolledBack  Point = "put-back"     // the module's previous version is restored, but the outcome is not yet saved
	PointRemoved     Point = "removed"      // a resource that is no longer declared is removed, but the host's record of it remains
	PointSettled     Point = "settled"      // every module has its outcome, but the node's is not recorded
)

// Fault injection points that only containers with routes reach.
const (
	PointSwitched Point = "switched" // the new container gets the requests, but its version is not yet recorded as working
	PointDrained  Point = "drained"  // a container has finished its requests, but is not yet stopped
)

// Points lists the fault injection points of a module without routes.
var Points = []Point{
	PointAccepted, PointStaged, PointFile, PointUnpacked, PointArchive, PointCreated, PointSetAside,
	PointStarted, PointHeld, PointRecorded, PointService, PointProved, PointCommitted, PointRollingBack,
	PointRolledBack, PointRemoved, PointSettled,
}

func (e *environment) callFaultInjectionHook(p Point) {
	if e.cfg.Fault != nil {
		e.cfg.Fault(p)
	}
}
