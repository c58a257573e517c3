// Package baremetal inspects, installs and erases bare-metal machines, and controls their power.
//
// # Parts
//
// A site is a node with the module mesh-netboot, whose program replies to PXE requests and calls BMCs. The same
// program is /init in the ramdisk that machines boot. The controller sends ordinary signed commands to the site's host,
// which passes them on. The site's status, with that of its ramdisks, returns in the host's reports, so it survives a restart
// of any of them. Discovered machines are read from those reports, and not stored again.
//
// # Operations
//
// A machine has at most one operation, which passes through some of these steps:
//
//	approval   waits for the batch, if the request erases several machines
//	image      the site converts and checks the disk image
//	prepare    the plugins' steps that the profile lists
//	boot       the site's table allows the machine to boot; the BMC restarts it; the ramdisk reports its hardware
//	erase      the ramdisk writes the image, or zeros
//	configure  the ramdisk adds cloud-init's partition, with a join token that is issued only now
//	join       the machine has left the table, restarts from its disk, becomes a node and reports cloud-init's result
//	finish     the plugins' steps again
//
// One reconciler per site advances all its machines, because they share the table and the report. A step's command and the
// step are stored in one transaction, so a crash neither loses nor repeats a command. A second reconciler calls the plugins.
//
// A machine joins even if its user data has failed, because its host is the only authenticated way to report that. The node
// is therefore cordoned until the operation has succeeded.
//
// # Safety
//
// An erase order names the operation, the disks as they were inspected, and a key that the ramdisk creates at each boot.
// A ramdisk runs one such order per operation, so neither a repeated message nor a restart can erase twice. Sending the order
// invalidates the inspection of its disks. A failed operation is never resumed: an operator inspects the machine again.
//
// A node is recognised by its name, and by the MAC addresses and the UUID in its report, so adding it under another name
// does not allow erasing it. The check is repeated before the machine is restarted and before it is erased, because approval
// can take a day. While a node's report allows no comparison, the operator must confirm that the machine is not that node.
package baremetal
