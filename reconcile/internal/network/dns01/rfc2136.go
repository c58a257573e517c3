package dns01

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// The forms of a TSIG key: that of nsupdate -y, which Knot's keymgr prints as a comment, and BIND's key file.
var (
	inlineKey     = regexp.MustCompile(`(?m)^#? *(hmac-[\w-]+):([\w.-]+):(\S+)\s*$`)
	bindName      = regexp.MustCompile(`key\s+"?([\w.-]+)"?\s*\{`)
	bindAlgorithm = regexp.MustCompile(`algorithm\s+"?([\w.-]+)"?\s*;`)
	bindSecret    = regexp.MustCompile(`secret\s+"([^"]+)"\s*;`)
)

// rfc2136 sends dynamic updates, signed with a TSIG key, to a zone's primary server.
type rfc2136 struct{ server, algorithm, keyName, secret string }

func newRFC2136(server, credentials string) (_ provider, secret string, _ error) {
	if server == "" {
		return nil, "", errors.New("rfc2136 needs the name server that accepts updates: pass --server HOST[:PORT]")
	}
	if _, err := serverAddress(server); err != nil {
		return nil, "", err
	}
	find := func(pattern *regexp.Regexp, group int) string {
		if match := pattern.FindStringSubmatch(credentials); match != nil {
			return match[group]
		}
		return ""
	}
	p := rfc2136{server, find(inlineKey, 1), find(inlineKey, 2), find(inlineKey, 3)}
	if p.secret == "" {
		p = rfc2136{server, find(bindAlgorithm, 1), find(bindName, 1), find(bindSecret, 1)}
	}
	_, validName := dns.IsDomainName(p.keyName)
	if key, err := base64.StdEncoding.DecodeString(p.secret); err != nil || len(key) == 0 || !validName {
		return nil, "", errors.New("the credentials must be a TSIG key: the line hmac-sha256:NAME:BASE64-SECRET, or the output of tsig-keygen or keymgr -t")
	}
	p.algorithm, p.keyName = dns.CanonicalName(p.algorithm), dns.CanonicalName(p.keyName)
	if !slices.Contains([]string{dns.HmacSHA1, dns.HmacSHA224, dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}, p.algorithm) {
		return nil, "", errors.New("the TSIG key's algorithm must be hmac-sha1, hmac-sha224, hmac-sha256, hmac-sha384 or hmac-sha512")
	}
	return p, p.secret, nil
}

// lookUpZone signs its query, because a server with views chooses one by the key.
func (p rfc2136) lookUpZone(ctx context.Context, name string) (string, error) {
	response, err := p.exchange(ctx, new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeSOA))
	if err != nil {
		return "", err
	}
	for _, rr := range response.Answer { // after a CNAME, it may hold another zone's SOA
		if header := rr.Header(); header.Rrtype == dns.TypeSOA && strings.EqualFold(header.Name, dns.Fqdn(name)) {
			return header.Name, nil
		}
	}
	return "", nil
}

func (p rfc2136) add(ctx context.Context, z zone, r record) error {
	return p.update(ctx, z, r, (*dns.Msg).Insert)
}

func (p rfc2136) remove(ctx context.Context, z zone, r record) error {
	return p.update(ctx, z, r, (*dns.Msg).Remove)
}

func (p rfc2136) update(ctx context.Context, z zone, r record, change func(*dns.Msg, []dns.RR)) error {
	request := new(dns.Msg).SetUpdate(z.id)
	header := dns.RR_Header{Name: dns.Fqdn(r.name), Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: recordTTL}
	change(request, []dns.RR{&dns.TXT{Hdr: header, Txt: []string{r.value}}})
	response, err := p.exchange(ctx, request)
	if err == nil && response.Rcode != dns.RcodeSuccess {
		err = p.refusal(response)
	}
	return err
}

func (p rfc2136) exchange(ctx context.Context, request *dns.Msg) (*dns.Msg, error) {
	const clockSkew = 300 // seconds
	request.SetTsig(p.keyName, p.algorithm, clockSkew, time.Now().Unix())
	response, err := exchange(ctx, &dns.Client{TsigSecret: map[string]string{p.keyName: p.secret}}, p.server, request)
	if response != nil && response.Rcode == dns.RcodeNotAuth { // unsigned, so err reports only a bad signature
		return nil, p.refusal(response)
	}
	return response, err
}

func (p rfc2136) refusal(response *dns.Msg) error {
	code := response.Rcode
	if signature := response.IsTsig(); signature != nil && signature.Error != 0 {
		code = int(signature.Error)
	}
	return fmt.Errorf("%s responded with %s; check the TSIG key, that it may update the zone, and both clocks", p.server, dns.RcodeToString[code])
}
