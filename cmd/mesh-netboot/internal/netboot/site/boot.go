package site

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/pki"
)

// The files in [Config.BootDir], and the generated script.
const (
	kernelFile  = "vmlinuz"
	ramdiskFile = "initrd"
	biosLoader  = "undionly.kpxe"
	uefiLoader  = "snponly.efi"
	scriptFile  = "boot.ipxe"
)

// bootHandler serves iPXE over plain HTTP. Nothing in its responses is secret.
func (s *Site) bootHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{mac}/{file}", func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch mac, file := r.PathValue("mac"), r.PathValue("file"); {
		case !s.mayBoot(mac):
			http.NotFound(w, r)
		case file == scriptFile:
			_, err = io.WriteString(w, s.script(mac, r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).IP))
		case file == kernelFile:
			http.ServeFile(w, r, filepath.Join(s.BootDir, kernelFile))
		case file == ramdiskFile:
			err = s.sendRamdisk(w)
		default:
			http.NotFound(w, r)
		}
		if err != nil {
			s.Log.Warn("failed to send a boot file", "path", r.URL.Path, "error", err)
			panic(http.ErrAbortHandler)
		}
	})
	return mux
}

// script returns an iPXE script. With UEFI, the kernel finds the ramdisk only by the argument initrd.
func (s *Site) script(mac string, own net.IP) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("#!ipxe\nkernel %s initrd=%s console=tty0 console=ttyS0,115200 quiet panic=30"+
		" mesh.site=%s:%d mesh.pin=%s mesh.node=%s mesh.key=%s mesh.mac=%s %s\ninitrd %[2]s\nboot\n",
		kernelFile, ramdiskFile, own, s.TLSPort, pki.Fingerprint(s.certificate.Leaf), s.state.Node, hex.EncodeToString(s.state.Key), mac,
		strings.Join(strings.Fields(s.KernelArgs), " "))
}

// sendRamdisk sends two cpio archives, which the kernel unpacks in turn: one with this program as /init, and one with the
// drivers. The site and its ramdisks therefore always have the same version.
func (s *Site) sendRamdisk(w http.ResponseWriter) error {
	program, programSize, err := openWithSize("/proc/self/exe")
	if err != nil {
		return err
	}
	defer program.Close()
	drivers, driversSize, err := openWithSize(filepath.Join(s.BootDir, ramdiskFile))
	if err != nil {
		return err
	}
	defer drivers.Close()
	header := cpioHeader("init", 0o100755, programSize)
	trailer := append(make([]byte, -programSize&3), cpioHeader("TRAILER!!!", 0, 0)...)
	w.Header().Set("Content-Length", strconv.FormatInt(int64(len(header)+len(trailer))+programSize+driversSize, 10))
	_, err = io.Copy(w, io.MultiReader(bytes.NewReader(header), program, bytes.NewReader(trailer), drivers))
	return err
}

// cpioHeader returns the header of an entry in the format "newc", padded to four bytes.
func cpioHeader(name string, mode, size int64) []byte {
	header := []byte("070701")
	for _, field := range []int64{0, mode, 0, 0, 1, 0, size, 0, 0, 0, 0, int64(len(name) + 1), 0} {
		header = fmt.Appendf(header, "%08x", field)
	}
	header = append(header, name+"\x00"...)
	return append(header, make([]byte, -len(header)&3)...)
}

func openWithSize(name string) (*os.File, int64, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, info.Size(), nil
}
