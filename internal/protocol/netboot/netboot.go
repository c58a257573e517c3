// Package netboot defines the messages with which bare-metal machines are installed. They pass between the controller,
// the host of a site, the site's mesh-netboot, and the ramdisk on the machine. Package reconcile/internal/machines/baremetal
// describes the sequence.
package netboot

import (
	"crypto/sha256"
	"encoding/json"
	"regexp"
	"strings"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// The module that makes a node a site, and the files that it shares with the host.
const (
	Module     = "mesh-netboot"
	Resource   = Module + "/server"
	Dir        = "/var/lib/mesh/mesh-netboot/site"
	SocketFile = "control.sock"
	StatusFile = "status.json"
)

// Keys in a report's inventory.
const (
	InventoryStatus = "netboot" // a [Status], only from a site
	InventoryMACs   = "macs"    // the current and permanent MAC addresses of the node's interfaces
)

// Limits on the unknown machines that a site retains.
const (
	MaxDiscovered = 256
	DiscoveryTTL  = 24 * time.Hour
)

// SectorSize is the logical sector size that disk images are made for.
const SectorSize = 512

// SeedSpace is how many bytes a disk needs besides the image, for cloud-init's partition.
const SeedSpace = 8 << 20

// Table lists the machines of a site that have a pending operation. The site ignores all others.
type Table struct {
	Version  int64   `json:"version"`
	Machines []Entry `json:"machines"`
}

// Entry allows one machine to talk to its site.
type Entry struct {
	MAC       string `json:"mac"`
	Operation string `json:"operation"`
	// BootUntil is when the site stops replying to the machine's firmware. It is zero once the ramdisk runs.
	BootUntil time.Time `json:"bootUntil,omitzero"`
}

// Digest identifies the table's machines.
func (t Table) Digest() string {
	sum := sha256.New()
	for _, e := range t.Machines {
		sum.Write([]byte(e.MAC + " " + e.Operation + " " + e.BootUntil.UTC().Format(time.RFC3339) + "\n"))
	}
	return schema.Digest(sum.Sum(nil))
}

// Status is a site's part of its host's report.
type Status struct {
	Version    int64              `json:"version"` // of its table
	Digest     string             `json:"digest"`
	Machines   map[string]Machine `json:"machines,omitempty"` // by MAC, one for each entry of the table
	Discovered []Discovery        `json:"discovered,omitempty"`
}

// Discovery is a machine that tried to boot from the network, and got no reply.
type Discovery struct {
	MAC      string    `json:"mac"`
	Firmware string    `json:"firmware"`
	Seen     time.Time `json:"seen"`
}

// Machine is the state of a ramdisk during one operation. The ramdisk sends all of it with each poll, so a site that
// restarts loses nothing.
type Machine struct {
	Operation string `json:"operation"`
	// Key is an X25519 public key that the ramdisk creates at each boot. Orders name it, and secrets are sealed to it.
	Key      []byte             `json:"key,omitempty"`
	Hardware json.RawMessage    `json:"hardware,omitempty"` // an api.Hardware
	Problem  string             `json:"problem,omitempty"`  // why there is no Hardware
	Orders   map[string]Outcome `json:"orders,omitempty"`   // by ID
}

// Outcome is the progress or result of an order to a ramdisk.
type Outcome struct {
	State   string `json:"state"` // accepted, succeeded or failed, as for a command
	Message string `json:"message,omitempty"`
	// Done and Total count bytes.
	Done  int64 `json:"done,omitempty"`
	Total int64 `json:"total,omitempty"`
}

// Reply is a site's response to a ramdisk's poll.
type Reply struct {
	Operation string            `json:"operation"` // empty if the machine has none
	Orders    []json.RawMessage `json:"orders,omitempty"`
	Epoch     int64             `json:"epoch"`
	// Now is the site's time. The clock of a new machine is often wrong.
	Now time.Time `json:"now"`
}

// Request is what a host sends to its site's socket.
type Request struct {
	Order  json.RawMessage `json:"order"`            // a command.Order, which the host has verified
	Key    []byte          `json:"key"`              // verifies orders; the site passes it on to ramdisks
	Secret []byte          `json:"secret,omitempty"` // [PowerIn.Login], opened
}

// Paths on a site's socket. PathImage takes a disk file, and the query parameters source, format and digest.
const (
	PathOrder = "/order"
	PathImage = "/image"
)

// PowerNetboot is a [PowerIn.Action] besides those of api.MachinePowerIn. It restarts the machine from the network once.
const PowerNetboot = "netboot"

// PowerIn is a request to a machine's BMC.
type PowerIn struct {
	MAC         string        `json:"mac"`
	Action      string        `json:"action"`
	BMC         string        `json:"bmc"`
	Fingerprint string        `json:"fingerprint,omitempty"`
	Firmware    string        `json:"firmware,omitempty"`
	Login       schema.Sealed `json:"login"` // a [Login], sealed to the site's node
	// Nodes has the names of the mesh's other nodes, by UUID. The site refuses a BMC that reports one of these UUIDs.
	Nodes map[string]string `json:"nodes,omitempty"`
}

// Login is an account on a BMC.
type Login struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

// PrepareIn names a container image with a disk file, as registry.mesh/REPOSITORY@DIGEST.
type PrepareIn struct {
	Source string `json:"source"`
}

// Image is a raw disk image that a site has prepared. It is zero if the site needs the disk file.
type Image struct {
	Source string `json:"source"`
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
}

// Target limits an order to one boot of one machine, during one operation.
type Target struct {
	MAC       string `json:"mac"`
	Operation string `json:"operation"`
	Boot      string `json:"boot"` // fingerprint of [Machine.Key]
}

// EraseIn has a ramdisk write an image to one disk, or without an image, fill the disks with zeros.
type EraseIn struct {
	Target Target `json:"target"`
	UUID   string `json:"uuid"`
	Disks  []Disk `json:"disks"`
	Image  Image  `json:"image,omitzero"`
}

// Disk describes a disk as it was inspected.
type Disk struct {
	Serial string `json:"serial"`
	Size   int64  `json:"size"`
	Head   string `json:"head"` // digest of the first MiB
}

// ConfigureIn has a ramdisk add cloud-init's files to the disk that it has just written.
type ConfigureIn struct {
	Target Target        `json:"target"`
	Files  schema.Sealed `json:"files"` // a map from names to contents as JSON, sealed to [Machine.Key]
}

// SplitSource returns the repository and digest in a [PrepareIn.Source].
func SplitSource(source string) (repository, digest string, ok bool) {
	rest, own := strings.CutPrefix(source, schema.RegistryName+"/")
	repository, digest, pinned := strings.Cut(rest, "@")
	return repository, digest, own && pinned && repository != "" && digestPattern.MatchString(digest)
}

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
