package gpufault

import (
	"strings"
	"testing"
	"unicode"
)

const header = "4,812,5140900,-;"

var records = []struct {
	text, address string
	xid           int
}{
	{header + "NVRM: Xid (0000:03:00): 48, Channel 00000001\n", "0000:03:00.0", 48},
	{header + "NVRM: Xid (PCI:0000:3B:00): 79, pid='<unknown>', name=<unknown>, GPU has fallen off the bus.", "0000:3b:00.0", 79},
	{"3,9,1,-,caller=T7;NVRM: Xid (PCI:0018:01:00 GPU-I:05 GPU-CI:00): 95, pid=7062, Uncontained", "0018:01:00.0", 95},
	{header + "NVRM: Xid (PCI:0000:01:00): 154, GPU recovery action changed from 0x0 (None) to 0x1 (GPU Reset Required)", "0000:01:00.0", 154},
	{text: header + "NVRM: Xid (PCI:0000:01:00): 154, GPU recovery action changed from 0x1 (GPU Reset Required) to 0x0 (None)"},
	{header + "NVRM: Xid (PCI:0000:01:00): 158, timeout", "0000:01:00.0", 158},
	{text: header + "NVRM: Xid (PCI:0000:3b:00): 109, pid=4242, name=python, CTX SWITCH TIMEOUT"},
	{text: header + "NVRM: Xid (PCI:0000:3b:00): 13, pid=4242, name=python, Graphics Exception"},
	{text: header + "NVRM: Xid (PCI:0000:3b:00): 31, pid=79, name=): 79, MMU Fault"},
	{text: header + "NVRM: Xid (PCI:0000:01:00 GPU-I:05): 94, pid=7194, Contained"},
	{text: header + "NVRM: Xid (PCI:0000:01:00): 790, unknown"},
	{text: header + "audit: name=;NVRM: Xid (PCI:0000:3b:00): 79, quoted"},
	{text: "12,812,5140900,-;NVRM: Xid (PCI:0000:3b:00): 79, written by a process"},
}

func TestParseFindsOnlyFatalErrors(t *testing.T) {
	for _, want := range records {
		if address, fault := Parse("boot", want.text); address != want.address || fault.Xid != want.xid {
			t.Errorf("Parse(%q) = %q, Xid %d; want %q, Xid %d", want.text, address, fault.Xid, want.address, want.xid)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, record := range records {
		f.Add(record.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		address, fault := Parse("boot", text)
		if (address == "") != (fault == Fault{}) || len(fault.Message) > maxMessage || strings.ContainsFunc(address+fault.Message, unicode.IsControl) {
			t.Errorf("Parse(%q) = %q, %+v; want nothing, or a card and a short printable message", text, address, fault)
		}
		if address, _ := Parse("boot", header+"NVRM: Xid (PCI:0000:3b:00): 13, name="+text); address != "" {
			t.Errorf("the error of an application named %q withdraws %s", text, address)
		}
	})
}
