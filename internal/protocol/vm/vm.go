// Package vm defines what the builder, the host and the controller share with mesh-vm, the program that runs QEMU in a
// virtual machine's container.
//
// # Design
//
//   - The builder turns a "vm" resource into a container, or into a job if it is a sandbox's template. Placement, quotas,
//     releases and permissions therefore need no special case. The image has QEMU, mesh-vm and the layer with the disk.
//   - QEMU's user-mode network needs no privilege. The guest can reach its container's loopback address, so the console and
//     QMP are Unix sockets.
//   - The SSH CA is the key that signs declarations. Every host has already pinned it, so there is no further key to deliver,
//     back up or restore. The signed bytes of a certificate start with a zero byte, unlike those of declarations and commands.
//   - A backup reads a point-in-time copy of the disk. An overlay would need less space, but a crash at the wrong moment could
//     then damage the guest's only disk.
package vm

import "strings"

// The module that builds QEMU's image and mesh-vm, and its artifacts. The prefix avoids the name of a user's existing module.
const (
	Module        = "mesh-qemu"
	ImageArtifact = "image"
	// SupervisorArtifact gets a new number when the builder's containers need a newer mesh-vm, so that a mismatch fails the build.
	SupervisorArtifact = "supervisor-2"
)

// Paths in the container.
const (
	Program  = "/mesh-vm"
	DataDir  = "/vm"  // has the root disk; a volume if that is persistent
	RunDir   = "/tmp" // a tmpfs
	UserData = "/etc/mesh-vm/user-data"
)

// Files in [DataDir]. A backup of a running guest has DiskCopy instead of Disk, and mesh-vm renames it after a restore.
const (
	Disk     = "root.qcow2"
	DiskCopy = "backup.qcow2"
	// Unfinished is the suffix of a file that is renamed once it is complete.
	Unfinished = ".new"
)

// Subcommands of [Program].
const (
	CommandRun       = "run"        // takes a [Config] as JSON
	CommandCheck     = "check"      // succeeds if the guest's SSH server responds, and the ports in its arguments are open
	CommandWait      = "wait"       // waits for cloud-init to succeed
	CommandCloudInit = "cloud-init" // waits a few seconds for cloud-init; see [ExitCloudInitFailed]
	CommandExec      = "exec"       // see [ExecCommand]
	CommandConsole   = "console"    // connects standard input and output to the serial port
	CommandCopyDisk  = "copy-disk"  // writes [DiskCopy]
)

// Variables that the host sets for [CommandRun].
const (
	EnvAuthority = "MESH_VM_SSH_CA" // in the format of authorized_keys
	EnvPrincipal = "MESH_VM_SSH_PRINCIPAL"
)

// AccessAuthorities is the key in a declaration's host.access that lists the CAs for logins to the node.
const AccessAuthorities = "sshCaPublicKeys"

// UID is the container's user and group. KubeVirt's container disks belong to it.
const UID = 107

// SSHPort leads from the container's loopback address to the guest's port 22.
const SSHPort = 65022

// Config describes a virtual machine.
type Config struct {
	Hostname   string `json:"hostname"`
	Image      string `json:"image"`  // path of the disk image
	Format     string `json:"format"` // of Image
	Digest     string `json:"digest"` // of Image
	CPUs       int    `json:"cpus"`
	Memory     int64  `json:"memory"`
	Disk       int64  `json:"disk,omitempty"` // 0 for the size of Image
	Persistent bool   `json:"persistent,omitempty"`
	UEFI       bool   `json:"uefi,omitempty"`
	Emulate    bool   `json:"emulate,omitempty"`
	Sandbox    bool   `json:"sandbox,omitempty"`  // stop the guest without a shutdown
	Warm       int    `json:"warm,omitempty"`     // see schema.Sandbox
	Agent      bool   `json:"agent,omitempty"`    // its mesh-vm has [AgentSocket], which that of an earlier release lacks
	Isolated   bool   `json:"isolated,omitempty"` // allow no outbound connection
	TCP        []int  `json:"tcp,omitempty"`      // ports to forward to the guest
	UDP        []int  `json:"udp,omitempty"`
}

const volumePrefix = "vm."

// Volume returns the name of the volume with a VM's persistent disk.
func Volume(resource string) string { return volumePrefix + resource }

// OwnerOfVolume is the inverse of [Volume].
func OwnerOfVolume(volume string) (resource string, ok bool) {
	return strings.CutPrefix(volume, volumePrefix)
}

// Principal returns the only SSH principal that a guest accepts. resource is <module>/<id>, and sandbox is empty for a VM.
func Principal(resource, node, sandbox string) string {
	if sandbox != "" {
		return "sandbox:" + sandbox
	}
	return "vm:" + resource + "@" + node
}

// NodePrincipal returns the only SSH principal that a node accepts.
func NodePrincipal(node string) string { return "node:" + node }
