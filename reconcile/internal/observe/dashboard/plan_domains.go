package dashboard

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

var backToDomains = link{Label: "Domains", URL: "/domains"}

func addDomainForm(r *request) (*form, error) {
	return &form{Title: "Add a domain to " + r.module(), Back: r.backToTab("Domains"), Fields: []field{
		{Name: "host", Label: "Host name", Required: true, Help: "Such as www.example.org."},
		{Name: "container", Label: "Container", Help: "Optional. By default, that of the module's first route."},
	}}, nil
}

func planAddDomain(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.Domain{Module: m.Module, Host: hostName(r.value("host")), Container: r.value("container")}
	if err := schema.CheckHostName(in.Host); err != nil {
		return nil, invalidField("host", "%v", err)
	}
	p := callPlan("Add a domain to "+m.Module, "Add", r.backToTab("Domains"), api.DomainAdd, in, planStep{Title: "give " + m.Module + " the name " + in.Host})
	return p.blaming("host").thenDeploy(m), r.noteDNS(p, in.Host)
}

func redirectForm(r *request) (*form, error) {
	return &form{Title: "Add a redirect to " + r.module(), Back: r.backToTab("Domains"), Fields: []field{
		{Name: "host", Label: "Host name", Required: true, Help: "Such as www.example.org."},
		{Name: "target", Label: "Redirects to", Required: true, Help: "Such as https://example.org. Each request's path and query are appended."},
	}}, nil
}

func planRedirect(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.Domain{Module: m.Module, Host: hostName(r.value("host")), Redirect: r.value("target")}
	if err := schema.CheckHostName(in.Host); err != nil {
		return nil, invalidField("host", "%v", err)
	}
	if target, err := url.Parse(in.Redirect); err == nil {
		in.Redirect = strings.Replace(in.Redirect, target.Hostname(), hostName(target.Hostname()), 1)
	}
	if err := (schema.Route{Host: in.Host, Redirect: in.Redirect}).Check(); err != nil {
		return nil, invalidField("target", "%v", err)
	}
	step := planStep{Title: "redirect " + in.Host + " to " + in.Redirect}
	p := callPlan("Add a redirect to "+m.Module, "Add", r.backToTab("Domains"), api.DomainAdd, in, step)
	return p.blaming("host").thenDeploy(m), r.noteDNS(p, in.Host)
}

// hostName returns a typed host name in the form that the controller stores.
func hostName(typed string) string { return strings.ToLower(schema.ASCIIHostName(typed)) }

// noteDNS adds where a host name points. It is not a step, so a change in DNS leaves the plan current.
func (r *request) noteDNS(p *plan, host string) error {
	domains, err := callIfAllowed(r, api.DomainList, api.None{})
	if err != nil {
		return err
	}
	p.warn(host+" "+dnscheck.Describe(r.ctx, r.dns.resolver, host, domains.Ingresses), "")
	return nil
}

func planRemoveDomain(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.Domain{Module: m.Module, Host: r.Query("host")}
	if in.Host == "" {
		return &plan{Title: "Remove a domain", Back: r.backToTab("Domains"), Nothing: "choose one of the module's domains"}, nil
	}
	step := planStep{Title: "remove the name " + in.Host}
	return callPlan("Remove a domain of "+m.Module, "Remove", r.backToTab("Domains"), api.DomainRemove, in, step).thenDeploy(m), nil
}

func defaultDomainForm(r *request) (*form, error) {
	domains, err := call(r, api.DomainList, api.None{})
	return &form{Title: "Set the default domain", Back: backToDomains, Fields: []field{{
		Name: "domain", Label: "Domain", Value: domains.Default, Required: true, Help: "Such as apps.example.org. Point a wildcard record for it at an ingress.",
	}}}, err
}

func planDefaultDomain(r *request) (*plan, error) {
	in := api.DomainDefaultIn{Domain: hostName(r.value("domain"))}
	if err := schema.CheckHostName(in.Domain); err != nil {
		return nil, invalidField("domain", "%v", err)
	}
	p := callPlan("Set the default domain", "Save", backToDomains, api.DomainDefault, in,
		planStep{Title: "give new modules the name MODULE." + in.Domain, Detail: "Deployed modules keep their names."})
	return p.blaming("domain"), r.noteDNS(p, "any-module."+in.Domain)
}

const letsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

func acmeForm(r *request) (*form, error) {
	list, err := call(r, api.CertificateList, api.None{})
	if err != nil {
		return nil, err
	}
	current := cmp.Or(list.ACME, &api.ACME{Directory: letsEncrypt})
	return &form{Title: "Order certificates by ACME", Help: "The CA must be able to reach an ingress on port 80.", Back: backToDomains, Fields: []field{
		{Name: "directory", Label: "Directory URL", Value: current.Directory, Help: "Empty turns ACME off."},
		{Name: "email", Label: "Contact address", Value: current.Email, Help: "Optional. The CA receives it only when the account is created."},
		{Name: "except", Label: "Excluded domains", Value: strings.Join(current.Except, ", "), Help: "Optional. Nothing is ordered for these or their subdomains."},
		{Name: "ca", Label: "Root of a private ACME server", Kind: fieldLines, Value: current.CA, Help: "Optional, as PEM."},
		{Name: "eab-id", Label: "Key ID of an external account binding", Help: "Only if the CA requires one."},
		{Name: "eab-key", Label: "Key of that binding", Secret: true},
		{Name: "agreed", Label: "I accept the CA's terms of service", Kind: fieldCheckbox},
	}}, nil
}

func planACME(r *request) (*plan, error) {
	directory := r.value("directory")
	parsed, err := url.Parse(directory)
	switch {
	case directory == "":
		return callPlan("Turn ACME off", "Turn off", backToDomains, api.CertificateACME, api.CertificateACMEIn{},
			planStep{Title: "stop ordering certificates", Detail: "The existing ones serve until they expire."}), nil
	case err != nil || parsed.Scheme != "https" || parsed.Host == "":
		return nil, invalidField("directory", "enter an https URL, such as %s", letsEncrypt)
	case r.value("agreed") == "":
		return nil, invalidField("agreed", "the CA issues certificates only if you accept its terms")
	}
	in := api.CertificateACMEIn{
		ACME:     &api.ACME{Directory: directory, Email: r.value("email"), CA: strings.TrimSpace(r.value("ca")), Except: r.listValue("except")},
		EABKeyID: r.value("eab-id"), EABKey: strings.TrimSpace(r.value("eab-key")),
	}
	for i, domain := range in.ACME.Except {
		in.ACME.Except[i] = hostName(domain)
	}
	return callPlan("Order certificates by ACME", "Save", backToDomains, api.CertificateACME, in,
		planStep{Title: "order certificates from " + directory, Detail: "A new directory replaces all ACME certificates."}), nil
}
