package ingress

import (
	"encoding/binary"
	"net/netip"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestWrongPasswordsAreLimitedForEachClient(t *testing.T) {
	n := startMesh(t, 1, behindBalancer, func(c *Config) { c.timeouts.guess = time.Hour })[0]
	protect(n, n, reply("page"), protectedRoutes("p")...)
	try := func(client, password string) string {
		return n.visitFrom(client, "/admin", "Authorization: "+login("admin", password), "X-Forwarded-For: 203.0.113.9")[:3]
	}
	for range 2 * maxGuesses {
		expect(t, "no login", n.visitFrom(otherClient, "/admin")[:3], "401")
	}
	expect(t, "the office's first login", try(officeClient, adminPassword), "200")
	for _, guesser := range []string{otherClient, officeClient, "2001:db8:0:1::1"} {
		for range maxGuesses {
			expect(t, "a guess of "+guesser, try(guesser, "wrong"), "401")
		}
		expect(t, "one more of "+guesser, try(guesser, "wrong"), "429")
	}
	expect(t, "a correct guess over the limit", try(otherClient, adminPassword), "429")
	expect(t, "no login over the limit", n.visitFrom(otherClient, "/admin")[:3], "401")
	expect(t, "the same /64", try("2001:db8:0:1::2", adminPassword), "429")
	expect(t, "another /64", try("2001:db8:0:2::1", adminPassword), "200")
	expect(t, "another address", try("198.51.100.8", adminPassword), "200")
	expect(t, "a login that has passed", try(officeClient, adminPassword), "200")
	n.expectNoErrors("shop")
}

func TestOpenPathDoesNotConfirmAGuessOverTheLimit(t *testing.T) {
	n := startMesh(t, 1, behindBalancer, func(c *Config) { c.timeouts.guess = time.Hour })[0]
	protect(n, n, echoLogin, protectedRoutes("p")...)
	correct, wrong := login("admin", adminPassword), login("admin", "wrong")
	visit := func(client, path, authorization string) string {
		return n.visitFrom(client, path, "Authorization: "+authorization)
	}
	expect(t, "the office's login", visit(officeClient, "/admin", correct), "200 page")
	for _, guesser := range []string{otherClient, officeClient} {
		for range maxGuesses + 1 {
			expect(t, "a guess of "+guesser, visit(guesser, "/", wrong), "200 page "+wrong)
		}
	}
	expect(t, "a correct guess over the limit", visit(otherClient, "/", correct), "200 page "+correct)
	expect(t, "a login that has passed", visit(officeClient, "/", correct), "200 page")
	expect(t, "another address", visit("198.51.100.8", "/", correct), "200 page")
	expect(t, "the protected path", visit(otherClient, "/admin", correct), "200 page")
}

func TestGuessLimiterForgetsOverTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, client := newGuessLimiter(time.Minute), netip.MustParseAddr(otherClient)
		useUp := func() {
			for range maxGuesses {
				l.record(guess{client: client, salt: "salt"})
			}
		}
		l.record(guess{client: client, salt: "salt", correct: true})
		useUp()
		expect(t, "wait", l.record(guess{client: client, salt: "salt"}), time.Minute)
		expect(t, "wait of a login for another password", l.record(guess{client: client, salt: "other", correct: true}), time.Minute)
		time.Sleep(time.Minute) // advances the simulated clock
		expect(t, "wait after the interval", l.record(guess{client: client, salt: "salt"}), 0)
		expect(t, "wait of the next guess", l.record(guess{client: client, salt: "salt"}), time.Minute)
		time.Sleep(loginMemory) // advances the simulated clock
		useUp()
		expect(t, "wait of an old login", l.record(guess{client: client, salt: "salt", correct: true}), time.Minute)
	})
}

// floodGuesses sends a wrong password from each of count networks.
func floodGuesses(l *guessLimiter, count uint32) {
	address := netip.MustParseAddr("2001:db8::1").As16()
	for i := range count {
		binary.BigEndian.PutUint32(address[4:], i)
		l.record(guess{client: netip.AddrFrom16(address), salt: "salt"})
	}
}

func TestFloodOfClientsDoesNotFreeAGuesser(t *testing.T) {
	l, guesser := newGuessLimiter(time.Hour), netip.MustParseAddr(otherClient)
	l.wrong.size = 16
	for range maxGuesses {
		l.record(guess{client: guesser, salt: "salt"})
	}
	floodGuesses(l, 10_000)
	expect(t, "the guesser waits", l.record(guess{client: guesser, salt: "salt", correct: true}) > 0, true)
	expect(t, "wait of a new client", l.record(guess{client: netip.MustParseAddr(officeClient), salt: "salt", correct: true}), 0)
}

// BenchmarkGuessesOfAMillionClients counts all allocations, so garbage too.
func BenchmarkGuessesOfAMillionClients(b *testing.B) {
	const maxBytes = 20e6
	var before, after runtime.MemStats
	for b.Loop() {
		runtime.ReadMemStats(&before)
		l := newGuessLimiter(defaultTimeouts.guess)
		l.record(guess{client: netip.MustParseAddr(officeClient), salt: "salt", correct: true})
		floodGuesses(l, 1_000_000)
		runtime.ReadMemStats(&after)
	}
	allocated := float64(after.TotalAlloc - before.TotalAlloc)
	b.ReportMetric(allocated/1e6, "MB")
	if allocated > maxBytes {
		b.Errorf("a million clients cost %.0f bytes, want at most %.0f", allocated, maxBytes)
	}
}
