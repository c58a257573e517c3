package ramdisk

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

const (
	testMAC  = "52:54:00:00:00:01"
	diskSize = 12 << 20
)

// rig is a ramdisk on a machine whose disks vda (serial number A) and vdb (B) are files.
type rig struct {
	*agent
	t        *testing.T
	signer   ed25519.PrivateKey
	image    []byte
	served   []byte // the compressed image
	cutAfter atomic.Int64
	in       netboot.EraseIn // installs the image on disk A
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRig(t *testing.T) *rig {
	t.Parallel()
	r := &rig{t: t, image: make([]byte, 2<<20)}
	rand.Read(r.image)
	r.serve(r.image)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if n := r.cutAfter.Swap(0); n > 0 {
			w.WriteHeader(http.StatusPartialContent)
			w.Write(r.served[:n])
			panic(http.ErrAbortHandler)
		}
		http.ServeContent(w, request, "", time.Time{}, bytes.NewReader(r.served))
	}))
	t.Cleanup(server.Close)
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	r.signer = private
	r.agent, err = newAgent(Config{
		Site: server.Listener.Addr().String(), Pin: pki.Fingerprint(server.Certificate()), Node: "n1", Key: public, MAC: testMAC,
		Root: t.TempDir(), Interval: time.Millisecond, Log: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	r.write("sys/class/dmi/id/product_uuid", "UUID-1\n")
	for name, text := range map[string]string{"device": "", "type": "1", "address": testMAC} {
		r.write("sys/class/net/eth0/"+name, text)
	}
	r.addDisk("vda", "A")
	r.addDisk("vdb", "B")
	r.startOperation(t.Context(), "op")
	var hardware api.Hardware
	must(t, json.Unmarshal(r.report.Hardware, &hardware))
	r.in = netboot.EraseIn{
		Target: netboot.Target{MAC: testMAC, Operation: "op", Boot: pki.KeyFingerprint(r.report.Key)}, UUID: hardware.UUID,
		Disks: []netboot.Disk{{Serial: "A", Size: diskSize, Head: hardware.Disks[0].Head}},
		Image: netboot.Image{Source: "os", Digest: schema.Digest(r.image), Size: int64(len(r.image))},
	}
	return r
}

func (r *rig) serve(image []byte) {
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest))
	r.served = encoder.EncodeAll(image, nil)
}

func (r *rig) write(name, text string) {
	must(r.t, os.MkdirAll(filepath.Dir(r.machine.path(name)), 0o755))
	must(r.t, os.WriteFile(r.machine.path(name), []byte(text), 0o644))
}

func (r *rig) addDisk(name, serial string) {
	for file, text := range map[string]string{"device/model": "Test", "serial": serial, "size": strconv.Itoa(diskSize / 512), "queue/logical_block_size": "512"} {
		r.write("sys/block/"+name+"/"+file, text)
	}
	r.write("dev/"+name, strings.Repeat("x", diskSize))
}

func (r *rig) disk(name string) []byte {
	content, err := os.ReadFile(r.machine.path("dev", name))
	must(r.t, err)
	return content
}

func (r *rig) wantUnchanged(names ...string) {
	r.t.Helper()
	for _, name := range names {
		if content := r.disk(name); bytes.Count(content, []byte("x")) < diskSize-1 { // one test changes a byte itself
			r.t.Errorf("disk %s was written to", name)
		}
	}
}

func (r *rig) order(id string) command.Order {
	payload, _ := json.Marshal(r.in)
	return command.Order{ID: id, Node: "n1", Epoch: 2, Kind: command.MachineErase.Name, Expires: time.Now().Add(time.Hour).UTC(), Payload: payload}
}

func (r *rig) run(order command.Order) netboot.Outcome {
	must(r.t, order.Sign(r.signer))
	body, _ := json.Marshal(order)
	r.take(body, netboot.Reply{Operation: "op", Epoch: 2, Now: time.Now()})
	r.running.Wait()
	return r.report.Orders[order.ID]
}

func TestEraseWritesOnlyTheNamedDiskAndResumesItsDownload(t *testing.T) {
	r := newRig(t)
	r.wantUnchanged("vda", "vdb") // by the inspection
	r.cutAfter.Store(3 << 19)
	if got := r.run(r.order("1")); got.State != command.StateSucceeded || !bytes.HasPrefix(r.disk("vda"), r.image) {
		t.Errorf("outcome = %+v, want the image on the disk", got)
	}
	r.wantUnchanged("vdb")
}

func TestEraseFindsADiskUnderAnotherName(t *testing.T) {
	r := newRig(t)
	r.addDisk("vda", "B")
	r.addDisk("vdb", "A")
	r.in.Image = netboot.Image{}
	if got := r.run(r.order("1")); got.State != command.StateSucceeded || !bytes.Equal(r.disk("vdb"), make([]byte, diskSize)) {
		t.Errorf("outcome = %+v, want zeros on vdb", got)
	}
	r.wantUnchanged("vda")
}

func TestEraseRefusesAChangedMachine(t *testing.T) {
	for want, change := range map[string]func(*rig){
		"has the UUID":      func(r *rig) { r.write("sys/class/dmi/id/product_uuid", "UUID-2") },
		"0 disks have":      func(r *rig) { r.addDisk("vda", "C") },
		"2 disks have":      func(r *rig) { r.addDisk("vdb", "A") },
		"at the inspection": func(r *rig) { r.write("sys/block/vda/size", "99999") },
		"first MiB of disk A": func(r *rig) {
			r.write("dev/vda", strings.Repeat("x", headSize-1)+"y"+strings.Repeat("x", diskSize-headSize))
		},
		"too small":        func(r *rig) { r.in.Image.Size = diskSize },
		`serial number ""`: func(r *rig) { r.addDisk("vda", ""); r.in.Disks[0].Serial = "" },
		"first MiB of disk B": func(r *rig) {
			r.in.Image, r.in.Disks = netboot.Image{}, append(r.in.Disks, netboot.Disk{Serial: "B", Size: diskSize, Head: "other"})
		},
	} {
		t.Run(want, func(t *testing.T) {
			r := newRig(t)
			change(r)
			if got := r.run(r.order("1")); !strings.Contains(got.Message, want) || !strings.Contains(got.Message, "nothing was written") {
				t.Errorf("outcome = %+v, want %q", got, want)
			}
			r.wantUnchanged("vda", "vdb")
		})
	}
}

func TestEraseRefusesAnInvalidOrder(t *testing.T) {
	const other = "for another machine, operation or boot"
	for name, c := range map[string]struct {
		want   string
		before func(*rig)
		change func(*command.Order)
	}{
		"not signed": {before: func(r *rig) { _, r.signer, _ = ed25519.GenerateKey(nil) }},
		"expired":    {change: func(o *command.Order) { o.Expires = time.Now().Add(-time.Minute).UTC() }},
		"epoch 1":    {change: func(o *command.Order) { o.Epoch = 1 }},
		"machine":    {want: other, before: func(r *rig) { r.in.Target.MAC = "52:54:00:00:00:02" }},
		"operation":  {want: other, before: func(r *rig) { r.in.Target.Operation = "earlier" }},
		"boot": {want: other, before: func(r *rig) {
			r.agent, _ = newAgent(r.Config)
			r.startOperation(r.t.Context(), "op")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			if c.before != nil {
				c.before(r)
			}
			order := r.order("1")
			if c.change != nil {
				c.change(&order)
			}
			if got, want := r.run(order), cmp.Or(c.want, name); !strings.Contains(got.Message, want) {
				t.Errorf("outcome = %+v, want %q", got, want)
			}
			r.wantUnchanged("vda")
		})
	}
}

func TestEraseRunsOnce(t *testing.T) {
	r := newRig(t)
	r.run(r.order("1"))
	r.addDisk("vda", "A") // as inspected, so that only the rule stops a second erase
	if got := r.run(r.order("1")); got.State != command.StateSucceeded {
		t.Errorf("outcome of the repeated order = %+v, want the first one", got)
	}
	if got := r.run(r.order("2")); !strings.Contains(got.Message, "already had an erase order") {
		t.Errorf("outcome of a second order = %+v, want a refusal", got)
	}
	r.wantUnchanged("vda")
}

func TestImageThatIsDamagedInTransitNeverBoots(t *testing.T) {
	r := newRig(t)
	damaged := slices.Clone(r.image)
	damaged[len(damaged)-1]++
	r.serve(damaged)
	if got := r.run(r.order("1")); !strings.Contains(got.Message, "instead of") || !bytes.HasPrefix(r.disk("vda"), make([]byte, headSize)) {
		t.Errorf("outcome = %+v, want a wrong digest and no boot sector", got)
	}
}

func TestRamdiskTrustsOnlyThePinnedSite(t *testing.T) {
	r := newRig(t)
	r.Pin = schema.Digest(nil)
	other, err := newAgent(r.Config)
	must(t, err)
	if _, err := other.poll(t.Context()); err == nil || !strings.Contains(err.Error(), "is pinned") {
		t.Errorf("poll = %v, want a wrong fingerprint", err)
	}
}

func FuzzParseKernelLine(f *testing.F) {
	f.Add("quiet mesh.site=192.0.2.1:8468 mesh.pin=sha256:00 mesh.node=n1 mesh.key=00ff mesh.mac=" + testMAC)
	f.Fuzz(func(t *testing.T, line string) {
		if c, err := parseKernelLine(line); err == nil && (c.Site == "" || c.Pin == "" || c.Node == "" || len(c.Key) == 0 || len(c.MAC) != 17) {
			t.Errorf("config = %+v, want all fields", c)
		}
	})
}

func FuzzSerialInVPD(f *testing.F) {
	f.Add([]byte("\x00\x80\x00\x06  AB12"))
	f.Fuzz(func(t *testing.T, page []byte) {
		serial := serialInVPD(page)
		if serial != printable(serial) || (string(page) == "\x00\x80\x00\x06  AB12" && serial != "AB12") {
			t.Errorf("serial number in %q = %q", page, serial)
		}
	})
}
