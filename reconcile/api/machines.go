package api

import "time"

// The states of a [BareMachine].
const (
	MachineDiscovered = "discovered" // tried to boot at a site, and has not been added
	MachineAdded      = "added"
	MachineInspected  = "inspected"
	MachineInstalling = "installing"
	MachineJoined     = "joined"
	MachineFailed     = "failed"
	MachineRetired    = "retired"
)

// The kinds of [MachineOperation].
const (
	OperationInspect = "inspect"
	OperationInstall = "install"
	OperationErase   = "erase"
)

// The steps of a [MachineOperation], in order. Each kind skips some.
const (
	MachineStepApproval  = "approval"
	MachineStepImage     = "image"
	MachineStepPrepare   = "prepare"
	MachineStepBoot      = "boot"
	MachineStepErase     = "erase"
	MachineStepConfigure = "configure"
	MachineStepJoin      = "join"
	MachineStepFinish    = "finish"
	MachineStepDone      = "done"
	MachineStepFailed    = "failed"
)

// Values of [Hardware.Firmware].
const (
	FirmwareBIOS = "bios"
	FirmwareUEFI = "uefi"
)

// Values of [MachinePowerIn.Action]. The first two are also values of [MachinePower.Power].
const (
	PowerOn     = "on"
	PowerOff    = "off"
	PowerCycle  = "cycle"
	PowerStatus = "status"
)

// WorkflowInstall is the kind of workflow that installs machines. Its input is an [InstallWorkflow].
const WorkflowInstall = "machine-install"

// InstallWorkflow is the input with which a plugin starts an installation.
type InstallWorkflow struct {
	MachineInstallIn
	By string `json:"by"` // the requester, who cannot approve the batch
}

// BareMachine is a physical machine that Mesh can boot from the network.
type BareMachine struct {
	Name      string            `json:"name,omitempty"` // also its name as a node; empty if it is only discovered
	State     string            `json:"state"`          // discovered, added, inspected, installing, joined, failed or retired
	Site      string            `json:"site"`           // the node that boots it
	MAC       string            `json:"mac"`            // of the interface that boots from the network
	Tenant    string            `json:"tenant,omitempty"`
	BMC       string            `json:"bmc,omitempty"`       // the address of its management controller
	Firmware  string            `json:"firmware,omitempty"`  // bios or uefi, if known
	Since     time.Time         `json:"since"`               // when it entered the state, or last tried to boot
	Hardware  *Hardware         `json:"hardware,omitempty"`  // from the last inspection
	Operation *MachineOperation `json:"operation,omitempty"` // the current or last one
}

// MachineOperation is an inspection, installation or erasure of one machine.
type MachineOperation struct {
	ID      string `json:"id"`                // shared by the machines of one request
	Kind    string `json:"kind"`              // inspect, install or erase
	Step    string `json:"step"`              // approval, image, prepare, boot, erase, configure, join, finish, done or failed
	Message string `json:"message,omitempty"` // what it waits for, or why it failed
	Percent int    `json:"percent,omitempty"` // progress of the step erase
	Profile string `json:"profile,omitempty"` // the profile that is installed
	Batch   string `json:"batch,omitempty"`   // the batch that must be approved
	By      string `json:"by"`                // the requester
	Output  string `json:"output,omitempty"`  // the last lines of cloud-init's output, if it failed
	Warning string `json:"warning,omitempty"` // a result that could not be verified
}

// Ended reports whether the operation has succeeded or failed.
func (o MachineOperation) Ended() bool {
	return o.Step == MachineStepDone || o.Step == MachineStepFailed
}

// Hardware is the result of an inspection.
type Hardware struct {
	UUID       string              `json:"uuid"`       // from SMBIOS; empty if the firmware has none
	Model      string              `json:"model"`      // vendor and product
	Firmware   string              `json:"firmware"`   // bios or uefi
	CPU        string              `json:"cpu"`        // the processor's model
	CPUs       int                 `json:"cpus"`       // number of hardware threads
	Memory     int64               `json:"memory"`     // in bytes
	Interfaces []HardwareInterface `json:"interfaces"` // Ethernet interfaces
	Disks      []HardwareDisk      `json:"disks"`      // without removable media
}

// HardwareInterface is a network interface of a machine.
type HardwareInterface struct {
	Name string `json:"name"` // in the ramdisk; the installed system may use another
	MAC  string `json:"mac"`  // its hardware address
}

// HardwareDisk is a disk of a machine.
type HardwareDisk struct {
	Name       string `json:"name"`       // in the ramdisk; it can change at each boot
	Serial     string `json:"serial"`     // empty if the disk reports none
	Model      string `json:"model"`      // as the disk reports it
	Size       int64  `json:"size"`       // in bytes
	SectorSize int    `json:"sectorSize"` // logical, in bytes
	// Head is the digest of the first MiB. It is empty if the disk is unreadable, or Mesh has written to it since.
	Head  string `json:"head"`
	Blank bool   `json:"blank"` // the first MiB has only zeros
}

// MachineRef names a machine.
type MachineRef struct {
	Name string `json:"name"` // name of the machine
}

// MachineInspectIn requests an inspection.
type MachineInspectIn struct {
	Name string `json:"name"` // name of the machine
	// Confirm is required while the machine could be a node that reports no MAC addresses. Without it, the request then fails
	// with the code CONFLICT.
	Confirm bool `json:"confirm,omitempty"`
}

// MachineListOut lists machines by name, followed by the discovered ones.
type MachineListOut struct {
	Machines []BareMachine `json:"machines"` // those that the caller may read
}

// MachineAddIn registers a machine, or changes one that has the same name and MAC address.
type MachineAddIn struct {
	Name   string `json:"name"` // name of the machine
	Site   string `json:"site"` // a node with the module mesh-netboot
	MAC    string `json:"mac"`  // of the interface that boots from the network
	Tenant string `json:"tenant,omitempty"`
	// BMC is redfish://HOST[:PORT][/SYSTEM-PATH] or ipmi://HOST[:PORT]. Without it, an operator restarts the machine.
	BMC         string `json:"bmc,omitempty"`
	BMCUser     string `json:"bmcUser,omitempty"`     // required with bmc
	BMCPassword string `json:"bmcPassword,omitempty"` // stored sealed to the site, and never returned
	// BMCFingerprint pins a Redfish server's certificate, as sha256:HEX. Without it, a public CA must have issued it.
	BMCFingerprint string `json:"bmcFingerprint,omitempty"`
}

// MachineDisks names a machine, and the disks to erase.
type MachineDisks struct {
	Name  string   `json:"name"`            // name of the machine
	Erase []string `json:"erase,omitempty"` // serial numbers
}

// MachineInstallIn installs machines. More than one is a batch.
type MachineInstallIn struct {
	Machines []MachineDisks `json:"machines"`         // each with exactly one disk
	Profile  string         `json:"profile"`          // MODULE/NAME
	Reason   string         `json:"reason,omitempty"` // shown to the approvers of a batch
}

// MachineRetireIn retires machines. Erasing more than one is a batch.
type MachineRetireIn struct {
	Machines []MachineDisks `json:"machines"`         // each with the disks to fill with zeros, if any
	Reason   string         `json:"reason,omitempty"` // shown to the approvers of a batch
}

// MachinePowerIn is a request to a machine's BMC.
type MachinePowerIn struct {
	Name   string `json:"name"`   // name of the machine
	Action string `json:"action"` // on, off, cycle or status
	// Confirm is required to cut the power of a machine that is or could be a node, or has an operation in progress.
	// Without it, such a request fails with the code CONFLICT.
	Confirm bool `json:"confirm,omitempty"`
}

// MachinePower is the result of the command that [MachineSetPower] sends.
type MachinePower struct {
	Power string `json:"power"` // on or off
}

// API methods for bare-metal machines. Those that start an operation return at once; poll [MachineShow] for its end.
var (
	// MachineList lists the added and the discovered machines.
	MachineList = Call[None, MachineListOut]{"machines", "list", "mesh:machines:read", Query}
	// MachineShow returns a machine with its hardware.
	MachineShow = Call[MachineRef, BareMachine]{"machines", "show", "mesh:machines:read", Query}
	// MachineAdd registers a machine.
	MachineAdd = Call[MachineAddIn, BareMachine]{"machines", "add", "mesh:machines:write", Mutation}
	// MachineRemove forgets a retired machine.
	MachineRemove = Call[MachineRef, None]{"machines", "remove", "mesh:machines:write", Mutation}
	// MachineInspect restarts a machine from the network, and records its hardware.
	MachineInspect = Call[MachineInspectIn, BareMachine]{"machines", "inspect", "mesh:machines:inspect", Mutation}
	// MachineInstall writes a profile to one disk of each machine, and has the machines join as nodes.
	MachineInstall = Call[MachineInstallIn, MachineListOut]{"machines", "install", "mesh:machines:install", Mutation}
	// MachineRetire takes machines out of use, and erases the disks that it names.
	MachineRetire = Call[MachineRetireIn, MachineListOut]{"machines", "retire", "mesh:machines:retire", Mutation}
	// MachineCancel stops a machine's operation.
	MachineCancel = Call[MachineRef, BareMachine]{"machines", "cancel", "mesh:machines:cancel", Mutation}
	// MachineSetPower sends a command that reads or changes a machine's power state.
	MachineSetPower = Call[MachinePowerIn, CommandsOut]{"machines", "power", "mesh:machines:power", Mutation}
)
