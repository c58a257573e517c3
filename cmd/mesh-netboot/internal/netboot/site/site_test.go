package site

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/iana"
	"github.com/pin/tftp/v3"
	"github.com/vishvananda/netlink"

	"github.com/mesh-control/mesh/cmd/mesh-netboot/internal/netboot/ramdisk"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/internal/test/isolated"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { isolated.Main(m) }

const (
	siteIP                                         = "192.0.2.1"
	pendingMAC, runningMAC, expiredMAC, unknownMAC = "52:54:00:00:00:01", "52:54:00:00:00:02", "52:54:00:00:00:03", "52:54:00:00:00:04"
	ownMAC                                         = "52:54:00:00:00:ff"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a site on the interface boot. The interfaces boot-peer and other-peer are the far ends of two cables.
type rig struct {
	*Site
	t       *testing.T
	signer  ed25519.PrivateKey
	epoch   int64
	stop    func()
	logFile string
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, epoch: 1, logFile: filepath.Join(t.TempDir(), "log")}
	_, r.signer, _ = ed25519.GenerateKey(nil)
	for name, address := range map[string]string{"boot": siteIP + "/24", "other": "198.51.100.1/24"} {
		link := &netlink.Veth{Name: name, Flags: net.FlagUp, PeerName: name + "-peer"}
		if name == "boot" {
			link.HardwareAddr, _ = net.ParseMAC(ownMAC)
		}
		must(t, netlink.LinkAdd(link))
		t.Cleanup(func() { netlink.LinkDel(link) })
		peer, _ := netlink.LinkByName(link.PeerName)
		parsed, _ := netlink.ParseAddr(address)
		must(t, errors.Join(netlink.AddrAdd(link, parsed), netlink.LinkSetUp(peer)))
		for _, each := range []string{"all", name, link.PeerName} { // both ends are in this namespace
			conf := "/proc/sys/net/ipv4/conf/" + each
			must(t, errors.Join(os.WriteFile(conf+"/accept_local", []byte("1"), 0), os.WriteFile(conf+"/rp_filter", []byte("0"), 0)))
		}
	}
	log, err := os.Create(r.logFile)
	must(t, err)
	t.Cleanup(func() { log.Close() })
	dir, err := os.MkdirTemp("", "site") // short enough for a socket's path
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	config := Config{Interface: "boot", Dir: dir, BootDir: t.TempDir(), HTTPPort: 8467, TLSPort: 8468, Log: slog.New(slog.NewTextHandler(log, nil))}
	for _, name := range []string{kernelFile, ramdiskFile, biosLoader, uefiLoader} {
		must(t, os.WriteFile(filepath.Join(config.BootDir, name), []byte(name), 0o644))
	}
	r.start(config)
	t.Cleanup(func() { r.stop() })
	later := time.Now().Add(time.Hour)
	r.sendTable(netboot.Entry{MAC: pendingMAC, Operation: "op", BootUntil: later}, netboot.Entry{MAC: runningMAC, Operation: "op"},
		netboot.Entry{MAC: expiredMAC, Operation: "op", BootUntil: time.Now()}, netboot.Entry{MAC: ownMAC, Operation: "op", BootUntil: later})
	return r
}

func (r *rig) start(config Config) {
	site, err := Open(config)
	must(r.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- site.Serve(ctx) }()
	r.Site, r.stop = site, func() {
		cancel()
		must(r.t, <-done)
	}
	testenv.Eventually(r.t, time.Minute, "the site's socket", func() bool { return Check(ctx, config.Dir) == nil || len(done) > 0 })
}

func (r *rig) restart() {
	r.stop()
	r.start(r.Config)
}

func (r *rig) send(kind command.Kind, payload any) (id string, _ error) {
	order := command.Order{ID: rand.Text(), Node: "n1", Epoch: r.epoch, Kind: kind.Name, Expires: time.Now().Add(time.Hour).UTC()}
	order.Payload, _ = json.Marshal(payload)
	must(r.t, order.Sign(r.signer))
	body, _ := json.Marshal(order)
	_, err := r.handleOrder(r.t.Context(), netboot.Request{Order: body, Key: r.signer.Public().(ed25519.PublicKey), Secret: []byte("{}")})
	return order.ID, err
}

func (r *rig) sendTable(entries ...netboot.Entry) {
	_, err := r.send(command.SiteTable, netboot.Table{Version: r.currentStatus().Version + 1, Machines: entries})
	must(r.t, err)
}

func (r *rig) currentStatus() (status netboot.Status) {
	must(r.t, r.writeStatus())
	text, err := os.ReadFile(r.path(netboot.StatusFile))
	must(r.t, errors.Join(err, json.Unmarshal(text, &status)))
	return status
}

func (r *rig) log() string {
	text, _ := os.ReadFile(r.logFile)
	return string(text)
}

func (r *rig) awaitLog(text string) {
	r.t.Helper()
	testenv.Eventually(r.t, time.Minute, text, func() bool { return strings.Contains(r.log(), text) })
}

func (r *rig) get(mac, file string) (status int, body string) {
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + siteIP + ":8467/" + mac + "/" + file)
	must(r.t, err)
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

func bootRequest(mac string, arch iana.Arch, more ...dhcpv4.Modifier) []byte {
	address, _ := net.ParseMAC(mac)
	request, _ := dhcpv4.NewDiscovery(address, append([]dhcpv4.Modifier{
		dhcpv4.WithOption(dhcpv4.OptClassIdentifier("PXEClient:Arch")), dhcpv4.WithOption(dhcpv4.OptClientArch(arch)),
	}, more...)...)
	return request.ToBytes()
}

func TestSiteRepliesOnlyToPendingMachinesOnItsInterface(t *testing.T) {
	r := newRig(t)
	cables := map[string]net.PacketConn{}
	for _, name := range []string{"boot-peer", "other-peer"} {
		conn, err := (&net.ListenConfig{Control: (&Site{Interface: name}).bindToInterface}).ListenPacket(t.Context(), "udp4", ":68")
		must(t, err)
		defer conn.Close()
		cables[name] = conn
	}
	broadcast := func(cable string, packet []byte) {
		_, err := cables[cable].WriteTo(packet, &net.UDPAddr{IP: net.IPv4bcast, Port: dhcpPort})
		must(t, err)
	}
	broadcast("other-peer", bootRequest(pendingMAC, iana.INTEL_X86PC))
	broadcast("boot-peer", bootRequest(pendingMAC, iana.INTEL_X86PC)[:100])
	broadcast("boot-peer", bootRequest(pendingMAC, iana.INTEL_X86PC, dhcpv4.WithoutOption(dhcpv4.OptionClassIdentifier)))
	for _, mac := range []string{runningMAC, expiredMAC, unknownMAC, ownMAC} {
		broadcast("boot-peer", bootRequest(mac, iana.INTEL_X86PC))
		client, _ := tftp.NewClient(siteIP + ":69")
		if _, err := client.Receive(mac+"/"+biosLoader, "octet"); err == nil {
			t.Errorf("%s received a file by TFTP", mac)
		}
		if status, _ := r.get(mac, scriptFile); status != http.StatusNotFound {
			t.Errorf("status of the script for %s = %d, want 404", mac, status)
		}
	}
	// The site handles messages in order, so a reply to any of the above would arrive first.
	for _, c := range []struct {
		request []byte
		file    string
	}{
		{bootRequest(pendingMAC, iana.EFI_X86_64), pendingMAC + "/snponly.efi"},
		{bootRequest(pendingMAC, iana.INTEL_X86PC), pendingMAC + "/undionly.kpxe"},
		{bootRequest(pendingMAC, iana.EFI_BC, dhcpv4.WithUserClass("iPXE", false)), "http://192.0.2.1:8467/" + pendingMAC + "/boot.ipxe"},
	} {
		broadcast("boot-peer", c.request)
		packet := make([]byte, 1500)
		cables["boot-peer"].SetReadDeadline(time.Now().Add(time.Minute))
		n, _, err := cables["boot-peer"].ReadFrom(packet)
		must(t, err)
		reply, err := dhcpv4.FromBytes(packet[:n])
		if must(t, err); reply.BootFileName != c.file || !reply.YourIPAddr.IsUnspecified() || reply.ClassIdentifier() != pxeClass {
			t.Errorf("reply = %s, want the file %s and no address", reply.Summary(), c.file)
		}
	}
	if seen := r.currentStatus().Discovered; !slices.ContainsFunc(seen, func(d netboot.Discovery) bool { return d.MAC == unknownMAC && d.Firmware == "bios" }) {
		t.Errorf("discovered = %+v, want %s", seen, unknownMAC)
	}
	r.awaitLog("malformed message")
	if conn, err := net.Dial("tcp", "198.51.100.1:8467"); err == nil {
		conn.Close()
		t.Error("the site accepts connections on another interface")
	}
	if _, err := r.send(command.MachinePower, netboot.PowerIn{MAC: ownMAC, Action: api.PowerOff}); err == nil || !strings.Contains(err.Error(), "never acts on") {
		t.Errorf("cutting the site's own power = %v, want a refusal", err)
	}
}

func TestTFTPServesOnlyTheLoadersAndSurvivesMalformedMessages(t *testing.T) {
	r := newRig(t)
	conn, err := net.Dial("udp", siteIP+":69")
	must(t, err)
	defer conn.Close()
	for _, message := range []string{"", "\x00", "\x00\x01name", "\x00\x09a\x00b\x00", "\x00\x02name\x00octet\x00", "\x00\x01a\x00octet\x00blksize\x00"} {
		conn.Write([]byte(message))
	}
	r.awaitLog("ignored a malformed TFTP message")
	for name, want := range map[string]string{uefiLoader: uefiLoader, kernelFile: "", "../" + stateFile: ""} {
		var got bytes.Buffer
		client, _ := tftp.NewClient(siteIP + ":69")
		if transfer, err := client.Receive(pendingMAC+"/"+name, "octet"); err == nil {
			transfer.WriteTo(&got)
		}
		if got.String() != want {
			t.Errorf("%s = %q, want %q", name, &got, want)
		}
	}
}

func TestMalformedPollChangesNothing(t *testing.T) {
	r := newRig(t)
	post := func(body string) int {
		response := httptest.NewRecorder()
		r.ramdiskHandler().ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/"+pendingMAC+"/poll", strings.NewReader(body)))
		return response.Code
	}
	for _, body := range []string{"{", `{"operation": "op", "problem": "\u0000"}`, `{"operation": "op", "problem": "` + strings.Repeat("x", maxPoll) + `"}`} {
		if status := post(body); status != http.StatusBadRequest || r.currentStatus().Machines[pendingMAC].Problem != "" {
			t.Errorf("status for %.50s = %d, want 400 and no change", body, status)
		}
	}
	post(`{"operation": "op", "hardware": {"disks": 7}}`)
	if got := r.currentStatus().Machines[pendingMAC]; got.Hardware != nil || !strings.Contains(got.Problem, "malformed inspection") {
		t.Errorf("machine = %+v, want a problem instead of hardware", got)
	}
}

func TestDiscoveryIsLimited(t *testing.T) {
	var s Site
	for i := range 300 {
		s.discover(fmt.Sprint(i), "bios")
	}
	if got := s.status.Discovered; len(got) != netboot.MaxDiscovered || got[len(got)-1].MAC != "299" {
		t.Errorf("%d machines are discovered, want the last %d", len(got), netboot.MaxDiscovered)
	}
}

func TestOrdersEndWithTheirOperationOrARestore(t *testing.T) {
	r := newRig(t)
	order := netboot.EraseIn{Target: netboot.Target{MAC: runningMAC, Operation: "op", Boot: pki.KeyFingerprint(nil)}}
	entry := netboot.Entry{MAC: runningMAC, Operation: "op"}
	for _, c := range []struct {
		name   string
		change func()
		want   int
	}{
		{"a restart", r.restart, 1},
		{"a restore", func() { r.epoch++; r.sendTable(entry) }, 0},
		{"its end", func() { r.sendTable(); r.sendTable(entry) }, 0},
	} {
		_, err := r.send(command.MachineErase, order)
		must(t, err)
		if c.change(); len(r.poll(runningMAC, netboot.Machine{Operation: "op"}).Orders) != c.want {
			t.Errorf("orders after %s = %+v, want %d", c.name, r.state.Orders, c.want)
		}
	}
	r.sendTable()
	if _, err := r.send(command.MachineErase, order); err == nil {
		t.Error("the site stored an order for an operation that has ended")
	}
}

func TestOtherKeysAreIgnoredWhileTheOrderedRamdiskPolls(t *testing.T) {
	r := newRig(t)
	ordered := netboot.Machine{Operation: "op", Key: []byte("ordered")}
	r.poll(runningMAC, ordered)
	id, err := r.send(command.MachineErase, netboot.EraseIn{Target: netboot.Target{MAC: runningMAC, Operation: "op", Boot: pki.KeyFingerprint(ordered.Key)}})
	must(t, err)
	other := netboot.Machine{Operation: "op", Key: []byte("other"), Orders: map[string]netboot.Outcome{id: {State: command.StateSucceeded}}}
	for _, c := range []struct {
		name   string
		change func()
		want   string
	}{
		{"a restart of the site", func() { r.currentStatus(); r.restart() }, "ordered"},
		{"a recent poll", func() { r.opened = time.Time{}; r.poll(runningMAC, ordered) }, "ordered"},
		{"the last poll has aged", func() { r.polls[runningMAC] = time.Now().Add(-ramdiskTimeout) }, "other"},
	} {
		c.change()
		if orders := r.poll(runningMAC, other).Orders; string(r.currentStatus().Machines[runningMAC].Key) != c.want || orders != nil {
			t.Errorf("after %s: machine = %+v, orders = %s; want the key %q and none", c.name, r.currentStatus().Machines[runningMAC], orders, c.want)
		}
	}
}

// rawImage returns a disk of 2 MiB with one MBR partition.
func rawImage() []byte {
	image := make([]byte, 2<<20)
	rand.Read(image[1<<20:])
	copy(image[446:], "\x80\x00\x00\x00\x83\x00\x00\x00\x00\x08\x00\x00\x00\x08\x00\x00")
	copy(image[510:], "\x55\xaa")
	return image
}

func TestImagesAreCheckedAndCached(t *testing.T) {
	testenv.RequireInstalled(t, "qemu-img")
	r, raw, dir := newRig(t), rawImage(), t.TempDir()
	must(t, os.WriteFile(dir+"/raw", raw, 0o644))
	must(t, exec.Command("qemu-img", "convert", "-f", "raw", "-O", "qcow2", dir+"/raw", dir+"/qcow2").Run())
	qcow2, _ := os.ReadFile(dir + "/qcow2")
	for _, c := range []struct {
		format        string
		sent, claimed []byte
		want          string
	}{
		{"raw", raw[1:], raw, "is corrupt"},
		{"raw", raw[:1<<20], raw[:1<<20], "is truncated"},
		{"qcow2", qcow2[:len(qcow2)/2], qcow2[:len(qcow2)/2], "is corrupt"},
	} {
		_, err := r.convertImage(t.Context(), "os", c.format, schema.Digest(c.claimed), bytes.NewReader(c.sent))
		if err == nil || !strings.Contains(err.Error(), c.want) || r.cachedImage("os").Size != 0 {
			t.Errorf("%s image: error = %v, want %q and nothing cached", c.format, err, c.want)
		}
	}
	_, err := r.convertImage(t.Context(), "os", "qcow2", schema.Digest(qcow2), bytes.NewReader(qcow2))
	if got := r.cachedImage("os"); err != nil || got.Digest != schema.Digest(raw) {
		t.Errorf("image = %+v, %v; want the raw one's digest", got, err)
	}
	if must(t, os.Truncate(r.imagePath("os")+dataSuffix, 1000)); r.cachedImage("os").Size != 0 {
		t.Error("a damaged file is still cached")
	}
}

func TestRamdiskInstallsWhileTheSiteRestartsAtEveryStep(t *testing.T) {
	r, raw, root := newRig(t), rawImage(), t.TempDir()
	for name, text := range map[string]string{
		"sys/class/net/lo/type": "772", "sys/block/vda/device/serial": "A", "sys/block/vda/size": "32768", "dev/vda": strings.Repeat("x", 16<<20),
	} {
		must(t, errors.Join(os.MkdirAll(filepath.Dir(root+"/"+name), 0o755), os.WriteFile(root+"/"+name, []byte(text), 0o644)))
	}
	image, err := r.convertImage(t.Context(), "os", "raw", schema.Digest(raw), bytes.NewReader(raw))
	must(t, err)
	done := make(chan error, 1)
	config := ramdisk.Config{
		Site: siteIP + ":8468", Pin: pki.Fingerprint(r.certificate.Leaf), Node: "n1", Key: r.state.Key, MAC: pendingMAC,
		Root: root, Interval: 5 * time.Millisecond, Log: r.Log,
	}
	go func() { done <- ramdisk.Run(t.Context(), config) }()
	var report netboot.Machine
	await := func(description string, condition func() bool) {
		r.restart()
		testenv.Eventually(t, time.Minute, description, func() bool { report = r.currentStatus().Machines[pendingMAC]; return condition() })
	}
	perform := func(kind command.Kind, payload any) {
		id, err := r.send(kind, payload)
		must(t, err)
		await(kind.Name, func() bool { return report.Orders[id].State != "" && report.Orders[id].State != command.StateAccepted })
		if report.Orders[id].State != command.StateSucceeded {
			t.Fatalf("%s = %+v, want success", kind.Name, report.Orders[id])
		}
	}
	await("the inspection", func() bool { return report.Hardware != nil })
	var hardware api.Hardware
	must(t, json.Unmarshal(report.Hardware, &hardware))
	target := netboot.Target{MAC: pendingMAC, Operation: "op", Boot: pki.KeyFingerprint(report.Key)}
	disks := []netboot.Disk{{Serial: "A", Size: 16 << 20, Head: hardware.Disks[0].Head}}
	perform(command.MachineErase, netboot.EraseIn{Target: target, Image: image, Disks: disks})
	const token = "the-join-token"
	files, err := pki.Seal(report.Key, "seed", []byte(`{"user-data": "`+token+`"}`))
	must(t, err)
	perform(command.MachineConfigure, netboot.ConfigureIn{Target: target, Files: files})
	_, script := r.get(pendingMAC, scriptFile)
	stored, _ := os.ReadFile(r.path(stateFile))
	r.sendTable()
	must(t, <-done)
	if disk, _ := os.ReadFile(root + "/dev/vda"); !bytes.Contains(disk, []byte(token)) || !bytes.HasPrefix(disk[512:], raw[512:]) {
		t.Error("the disk lacks the image or the token")
	}
	if public := script + string(stored) + r.log(); strings.Contains(public, token) || !strings.Contains(script, "mesh.pin="+config.Pin) {
		t.Errorf("script, state and log = %s, want the pin and no token", public)
	}
}

func FuzzReplyToDHCP(f *testing.F) {
	f.Add(bootRequest(pendingMAC, iana.EFI_X86_64), false)
	f.Add(bootRequest(unknownMAC, iana.INTEL_X86PC, dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest)), true)
	s := &Site{Log: slog.New(slog.DiscardHandler)}
	s.state.Table.Machines = []netboot.Entry{{MAC: pendingMAC, BootUntil: time.Now().Add(24 * time.Hour)}}
	f.Fuzz(func(t *testing.T, packet []byte, proxy bool) {
		reply, _ := s.replyToDHCP(packet, map[bool]int{false: dhcpPort, true: proxyPort}[proxy], func() (net.IP, error) { return net.ParseIP(siteIP), nil })
		if reply != nil && (reply.ClientHWAddr.String() != pendingMAC || !reply.YourIPAddr.IsUnspecified() || len(reply.ToBytes()) == 0) {
			t.Errorf("reply = %s, want none", reply.Summary())
		}
	})
}

func FuzzDecodePoll(f *testing.F) {
	f.Add(`{"operation": "op", "hardware": {"disks": [{"serial": "\ud800"}]}, "orders": {"1": {"state": "failed"}}}`)
	f.Fuzz(func(t *testing.T, body string) {
		report, err := decodePoll(strings.NewReader(body))
		if encoded, encodeErr := json.Marshal(report); err == nil && (encodeErr != nil || bytes.Contains(encoded, []byte(`\u0000`))) {
			t.Errorf("report = %s, %v; want JSON that PostgreSQL can store", encoded, encodeErr)
		}
	})
}
