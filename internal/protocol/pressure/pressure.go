// Package pressure defines what hosts, builders and the controller share about a node that is short of disk space or memory.
package pressure

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
)

// The kill order, as values of oom_score_adj. The kernel adds that many thousandths of the machine's memory to a process's size,
// and kills the largest. Mesh's servers stay at 0, because a negative value needs a capability that nested engines lack.
const (
	BuildOOMScore       = 1000
	ApplicationOOMScore = 750
)

// KillFirst makes Linux kill a process before any application, as it does a build. It is for work that can be repeated.
func KillFirst(pid int) {
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte(strconv.Itoa(BuildOOMScore)), 0) // other systems lack the file
}

// InventoryKey is the key of a [Status] in a report's inventory. Older hosts do not report it.
const InventoryKey = "pressure"

// Status lists a node's shortages.
type Status struct {
	Disks []Disk `json:"disks,omitempty"` // only those that are low or full
	Kills []Kill `json:"kills,omitempty"` // the last of each module, for a day
	// EvictedPoints has the IDs of restore points that were deleted for space, until the result of a backup command reports them too.
	EvictedPoints []string `json:"evictedPoints,omitempty"`
}

// FromInventory returns a report's status, and whether it has one.
func FromInventory(inventory map[string]json.RawMessage) (s Status, reported bool) {
	err := json.Unmarshal(inventory[InventoryKey], &s)
	return s, err == nil
}

// Level is the severity of a shortage of disk space.
type Level int

// The levels are stored and reported as numbers.
const (
	Normal Level = iota
	Low          // 80% of the space or of the inodes is used
	Full         // the host has had to use its reserve
)

// Disk is a file system that is short of space.
type Disk struct {
	Path      string     `json:"path"` // a directory on it
	Level     Level      `json:"level"`
	Used      int64      `json:"used"`
	Free      int64      `json:"free"`                // for users other than root
	Largest   []Consumer `json:"largest,omitempty"`   // largest first
	Suspended []string   `json:"suspended,omitempty"` // modules that were filling it
	// InodePercent is the share of the inodes that are in use. It is 0 unless they are running out.
	InodePercent int64 `json:"inodePercent,omitempty"`
	// EngineOnly is set for a separate disk of the container engine.
	EngineOnly bool `json:"engineOnly,omitempty"`
}

// RestorePoints is the [Consumer.Module] for all restore points on a disk.
const RestorePoints = "restore points"

// Consumer is a module's use of a disk or of memory.
type Consumer struct {
	Module string `json:"module"`
	Bytes  int64  `json:"bytes"`
}

func (c Consumer) String() string {
	return fmt.Sprintf("%s (%s)", c.Module, units.BytesSize(float64(c.Bytes)))
}

// WorstDisk returns the first disk with the highest level, or the zero value.
func (s Status) WorstDisk() Disk {
	return slices.MaxFunc(append([]Disk{{}}, s.Disks...), func(a, b Disk) int { return int(a.Level - b.Level) })
}

// Percent returns the use as df calculates it, but rounded down.
func (d Disk) Percent() int64 { return 100 * d.Used / max(1, d.Used+d.Free) }

func (d Disk) String() string {
	text := fmt.Sprintf("the disk of %s is %d%% full, with %s free", d.Path, d.Percent(), units.BytesSize(float64(d.Free)))
	if d.Level == Full {
		text = "no space left: " + text
	}
	if d.InodePercent > 0 {
		text += fmt.Sprintf("; %d%% of its inodes are in use", d.InodePercent)
	}
	var largest []string
	for _, c := range d.Largest {
		largest = append(largest, c.String())
	}
	if len(largest) > 0 {
		text += "; largest: " + strings.Join(largest, ", ")
	}
	if len(d.Suspended) > 0 {
		text += "; suspended for filling it: " + strings.Join(d.Suspended, ", ")
	}
	return text
}

// Kill records that the kernel or the host killed a process for lack of memory.
type Kill struct {
	Time   time.Time `json:"time"`
	Module string    `json:"module"`
	Limit  int64     `json:"limit,omitempty"` // the container's memory limit, if it has one
	// Largest is the application that was using the most memory. It is omitted if the kill has hidden that.
	Largest Consumer `json:"largest,omitzero"`
}
