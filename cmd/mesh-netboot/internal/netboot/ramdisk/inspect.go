package ramdisk

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const headSize = 1 << 20

// machine is the directory that contains proc, sys and dev.
type machine string

func (m machine) path(elements ...string) string {
	return filepath.Join(append([]string{string(m)}, elements...)...)
}

func (m machine) text(elements ...string) string { return printable(readText(m.path(elements...))) }

// readText returns "" for a file that cannot be read. Which files exist depends on the hardware.
func readText(name string) string {
	text, _ := os.ReadFile(name)
	return strings.TrimSpace(string(text))
}

func printable(text string) string {
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, text))
}

func (m machine) uuid() string { return strings.ToLower(m.text("sys/class/dmi/id/product_uuid")) }

// inspect opens disks only for reading.
func (m machine) inspect() (api.Hardware, error) {
	h := api.Hardware{
		UUID: m.uuid(), Firmware: api.FirmwareBIOS, Interfaces: []api.HardwareInterface{},
		Model: strings.TrimSpace(m.text("sys/class/dmi/id/sys_vendor") + " " + m.text("sys/class/dmi/id/product_name")),
	}
	if files.Exists(m.path("sys/firmware/efi")) {
		h.Firmware = api.FirmwareUEFI
	}
	for line := range strings.Lines(readText(m.path("proc/cpuinfo")) + "\n" + readText(m.path("proc/meminfo"))) {
		switch key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) {
		case "processor":
			h.CPUs++
		case "model name":
			h.CPU = printable(value)
		case "MemTotal":
			h.Memory = number(strings.TrimSuffix(strings.TrimSpace(value), " kB")) << 10
		}
	}
	interfaces, err := m.devices("sys/class/net")
	if err != nil {
		return h, err
	}
	for _, name := range interfaces {
		if m.text("sys/class/net", name, "type") == "1" { // Ethernet
			h.Interfaces = append(h.Interfaces, api.HardwareInterface{Name: name, MAC: m.text("sys/class/net", name, "address")})
		}
	}
	if h.Disks, err = m.disks(); err != nil {
		return h, err
	}
	for i := range h.Disks {
		if file, err := os.Open(m.path("dev", h.Disks[i].Name)); err == nil {
			if head, err := readHead(file); err == nil { // a broken disk is listed, but cannot be erased
				h.Disks[i].Head, h.Disks[i].Blank = schema.Digest(head), len(bytes.Trim(head, "\x00")) == 0
			}
			file.Close()
		}
	}
	return h, nil
}

// devices lists the entries of a directory in sysfs that are backed by hardware.
func (m machine) devices(dir string) (names []string, _ error) {
	entries, err := os.ReadDir(m.path(dir))
	if err != nil {
		return nil, fmt.Errorf("list the devices: %w", err)
	}
	for _, entry := range entries {
		if files.Exists(m.path(dir, entry.Name(), "device")) {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

// disks lists the disks without reading them. It omits the hidden paths of NVMe disks, and removable media without a
// serial number or content, such as a BMC's virtual drives. Hot-plug bays make ordinary disks removable too.
func (m machine) disks() ([]api.HardwareDisk, error) {
	names, err := m.devices("sys/block")
	if err != nil {
		return nil, err
	}
	disks := []api.HardwareDisk{}
	for _, name := range names {
		attribute := func(file string) string { return m.text("sys/block", name, file) }
		page, _ := os.ReadFile(m.path("sys/block", name, "device/vpd_pg80")) // only SCSI and SATA disks have it
		disk := api.HardwareDisk{
			Name: name, Model: attribute("device/model"), Serial: cmp.Or(attribute("serial"), attribute("device/serial"), serialInVPD(page)),
			Size: number(attribute("size")) * 512, SectorSize: int(number(attribute("queue/logical_block_size"))),
		}
		isMedium := attribute("removable") == "1" && disk.Serial == ""
		if disk.Size > 0 && attribute("hidden") != "1" && !isMedium {
			disks = append(disks, disk)
		}
	}
	return disks, nil
}

// serialInVPD parses the SCSI page "Unit Serial Number".
func serialInVPD(page []byte) string {
	if len(page) < 4 || page[1] != 0x80 || int(binary.BigEndian.Uint16(page[2:])) > len(page)-4 {
		return ""
	}
	return printable(string(page[4:][:binary.BigEndian.Uint16(page[2:])]))
}

func readHead(disk *os.File) ([]byte, error) {
	return io.ReadAll(io.NewSectionReader(disk, 0, headSize))
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // zero means unknown
	return n
}
