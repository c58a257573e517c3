// Package gpufault finds NVIDIA's fatal Xid errors in the kernel log, and defines how a host reports them. The controller
// withdraws the card, so the host stores nothing, and a fault outlasts a restart of the node.
package gpufault

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// InventoryKey is the entry of a report that has the last [Fault] of each card, by PCI address.
const InventoryKey = "gpuFaults"

// Fault is a fatal error of a card.
type Fault struct {
	Boot     string `json:"boot"`     // the kernel's boot ID
	Sequence int64  `json:"sequence"` // of the record in the kernel log
	Xid      int    `json:"xid"`
	Message  string `json:"message"`
}

// fatalXids are the errors for which NVIDIA's Xid catalogue prescribes a reset or a reboot, with 48 and 74, which have
// their own procedures. An application must not be able to withdraw a card, so unknown codes are ignored. So is 109, which
// NVIDIA's device plugin counts as an application's error.
var fatalXids = []int{
	46,  // stopped processing
	48,  // double-bit ECC error
	62,  // internal micro-controller halt
	64,  // failure to retire a page or remap a row
	74,  // NVLink error
	79,  // fallen off the bus
	95,  // uncontained memory error
	110, // security fault
	119, // GSP timeout
	120, // GSP error
	136, // link training failed
	140, // unrecovered ECC error
	143, // initialisation error
	155, // software-defined NVLink error
	156, // resource retirement
	158, // fatal timeout
}

const (
	// recoveryXid follows another error in newer drivers, and names the action that the card needs.
	recoveryXid = 154
	maxMessage  = 200
)

var (
	// xidRecord matches a record of /dev/kmsg. Priorities above 7 belong to lines that a process has written. Newer drivers
	// add "PCI:" to the documented form, and the MIG instance.
	xidRecord = regexp.MustCompile(
		`^[0-7],(\d{1,18}),[^;\n]*;NVRM: Xid \((?:PCI:)?([[:xdigit:]]{4,8}:[[:xdigit:]]{2}:[[:xdigit:]]{2})(?:\.0)?(?: [^)\n]*)?\): (\d{1,4})\b,? *([ -~]*)`)
	needsRecovery = regexp.MustCompile(`GPU recovery action changed from 0x\w+ \([^)]*\) to 0x[1-9a-f]`)
)

// Parse returns the fault in a record of /dev/kmsg, and its card's PCI address. The address is empty for any other record.
func Parse(bootID, record string) (address string, _ Fault) {
	match := xidRecord.FindStringSubmatch(record)
	if match == nil {
		return "", Fault{}
	}
	sequence, _ := strconv.ParseInt(match[1], 10, 64) // the pattern limits both numbers
	xid, _ := strconv.Atoi(match[3])
	message := match[4]
	if fatal := slices.Contains(fatalXids, xid) || (xid == recoveryXid && needsRecovery.MatchString(message)); !fatal {
		return "", Fault{}
	}
	return strings.ToLower(match[2]) + ".0", Fault{Boot: bootID, Sequence: sequence, Xid: xid, Message: message[:min(len(message), maxMessage)]}
}
