package dashboard

import (
	"crypto/x509"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

var backToBackups = link{Label: "Backups", URL: "/backups"}

// startsRun returns a plan's apply function that calls method, and leads to the run that it starts.
func startsRun[In any](method api.Call[In, api.BackupRun], in In) func(*request) (string, error) {
	return func(r *request) (string, error) {
		run, err := call(r, method, in)
		return backupRunURL(run), err
	}
}

// planBackup backs up the module in the path, or else everything that the schedule covers.
func planBackup(r *request) (*plan, error) {
	subject, back := "every scheduled module and the mesh itself", backToBackups
	if r.module() != "" {
		subject, back = "the volumes and databases of "+r.module(), r.backToTab("Data")
	}
	return &plan{
		Title: "Back up now", Verb: "Back up", Back: back,
		Steps: []planStep{{Title: "back up " + subject}, {Title: "delete the older backups that the schedule no longer retains"}},
		apply: func(r *request) (string, error) {
			out, err := call(r, api.BackupStart, api.BackupModuleIn{Module: r.module()})
			if err != nil {
				return "", err
			}
			if len(out.Runs) == 1 && out.Runs[0].State != api.RunFailed {
				return backupRunURL(out.Runs[0]), nil
			}
			return back.URL, skippedBackupsError(out.Runs)
		},
	}, nil
}

// skippedBackupsError reports the backups that could not start. They have no page, because they are not stored.
func skippedBackupsError(runs []api.BackupRun) error {
	var causes []string
	for _, run := range runs {
		if run.State == api.RunFailed {
			causes = append(causes, run.Module+": "+run.Message)
		}
	}
	if len(causes) == 0 {
		return nil
	}
	message := fmt.Sprintf("%d of %s could not start", len(causes), count(len(runs), "backup"))
	return &api.Error{Code: api.CodeBlocked, Message: message, Remedy: strings.Join(causes, "\n")}
}

func planScanBackups(r *request) (*plan, error) {
	return &plan{
		Title: "Refresh the list of backups", Verb: "Refresh", Back: r.backToTab("Data"),
		Steps: []planStep{{Title: "read the backups of " + r.module() + " from the target"}},
		apply: startsRun(api.BackupScan, api.BackupModuleIn{Module: r.module()}),
	}, nil
}

func planCancelBackupRun(r *request) (*plan, error) {
	run, err := call(r, api.BackupRunShow, api.BackupRunRef{Module: r.module(), ID: r.http.PathValue("backupRun")})
	if err != nil {
		return nil, err
	}
	p := &plan{
		Title: "Cancel the " + run.DescribeKind() + " of " + run.Module, Verb: "Cancel the " + run.DescribeKind(), Back: r.backToTab("Data"),
		Steps: []planStep{{Title: "stop the " + run.DescribeKind() + " that " + operatorName(run.By) + " started, and undo its changes"}},
		apply: startsRun(api.BackupCancel, api.BackupModuleIn{Module: run.Module}),
	}
	if run.State != api.RunRunning {
		p.Nothing = "the " + run.DescribeKind() + " has ended"
	}
	return p, nil
}

// planRecoveryKey only shows a new key. The form for the target registers it, which proves that the operator has a copy.
func planRecoveryKey(r *request) (*plan, error) {
	backups, err := call(r, api.BackupShow, api.None{})
	if err != nil {
		return nil, err
	}
	p := &plan{
		Title: "Create a recovery key", Verb: "Create", Back: backToBackups,
		Steps: []planStep{{Title: "generate a key and show it once", Detail: "It is in use once you paste it into the form for the backup target."}},
		issue: func(*request) (*issued, error) {
			key, err := backupfile.NewKey()
			if err != nil {
				return nil, err
			}
			return &issued{
				Title: "Recovery key", Use: "Store it apart from the mesh and its backups. A lost mesh cannot be recovered without it.",
				Text: key.Text(backups.Mesh, time.Now()), Next: link{Label: "Set the backup target", URL: "/backups/target"},
			}, nil
		},
	}
	if backups.Key != nil {
		p.Blocked = []api.Blocked{{Message: "the mesh already has a recovery key", Remedy: "if it is lost: mesh backup key --replace"}}
	}
	return p, nil
}

func backupTargetForm(r *request) (*form, error) {
	status, err := call(r, api.BackupStatusShow, api.None{})
	return &form{Title: "Set the backup target", Back: backToBackups, Fields: []field{
		{Name: "location", Label: "Location", Value: status.Location, Required: true,
			Help: "An S3 URL such as https://s3.example.com/BUCKET/PREFIX, or a directory that all nodes share."},
		{Name: "key", Label: "Recovery key", Kind: fieldLines, Secret: true, Required: true,
			Help: "The controller derives the backups' passwords from it, and does not store it."},
		{Name: "access-key", Label: "S3 access key"},
		{Name: "secret-key", Label: "S3 secret key", Secret: true},
		{Name: "region", Label: "S3 region", Help: "Optional."},
		{Name: "ca", Label: "CA of the S3 server", Kind: fieldLines, Help: "Optional, as PEM."},
	}}, err
}

func planBackupTarget(r *request) (*plan, error) {
	target := api.BackupTarget{
		Location: r.value("location"), AccessKey: r.value("access-key"), SecretKey: strings.TrimSpace(r.value("secret-key")),
		Region: r.value("region"), CA: strings.TrimSpace(r.value("ca")),
	}
	if err := r.checkTarget(target); err != nil {
		return nil, err
	}
	key, err := backupfile.ReadKey(strings.NewReader(r.value("key")))
	if err != nil {
		return nil, invalidField("key", "%v", err)
	}
	backups, err := call(r, api.BackupShow, api.None{})
	if err != nil {
		return nil, err
	}
	if backups.Key != nil && backups.Key.Recipient != key.Recipient() {
		return nil, invalidField("key", "this is not the mesh's recovery key, which %s created on %s", backups.Key.MadeBy, backups.Key.Made.Format(time.DateOnly))
	}
	p := &plan{Title: "Set the backup target", Verb: "Set target", Back: backToBackups}
	if backups.Key == nil {
		p.Steps = []planStep{{Title: "encrypt all backups to this recovery key", Detail: fmt.Sprintf("%.24s…", key.Recipient())}}
	}
	p.Steps = append(p.Steps, planStep{Title: "prepare " + target.Location}, planStep{Title: "write all later backups there"})
	p.apply = func(r *request) (string, error) {
		if backups.Key == nil {
			if _, err := call(r, api.BackupKey, api.RecoveryKeyIn{Recipient: key.Recipient()}); err != nil {
				return "", err
			}
		}
		return startsRun(api.BackupTargetSet, api.BackupTargetIn{Target: target, Secret: key.TargetSecret(), Recipient: key.Recipient()})(r)
	}
	return p, nil
}

// checkTarget attributes each problem of a target to its field.
func (r *request) checkTarget(target api.BackupTarget) error {
	isS3 := strings.Contains(target.Location, "://")
	switch {
	case isS3 && strings.ContainsAny(target.Location, "@?#"):
		r.input.Set("location", "") // it may have a password in it
		return invalidField("location", "the URL must have no user, password or query; use the fields below")
	case isS3 && target.AccessKey == "":
		return invalidField("access-key", "an S3 target requires an access key")
	case isS3 && target.SecretKey == "":
		return invalidField("secret-key", "an S3 target requires a secret key")
	case target.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(target.CA)):
		return invalidField("ca", "the text has no PEM certificate")
	}
	if err := backupstore.CheckTarget(backupstore.Target(target)); err != nil {
		return invalidField("location", "%v", err)
	}
	return nil
}

func backupScheduleForm(r *request) (*form, error) {
	status, err := call(r, api.BackupStatusShow, api.None{})
	if err != nil {
		return nil, err
	}
	policy := status.Policy
	kept := func(name, label string, n int) field {
		return field{Name: name, Label: label, Kind: fieldNumber, Value: strconv.Itoa(n), Required: true}
	}
	return &form{Title: "Set the backup schedule", Back: backToBackups, Fields: []field{
		{Name: "schedule", Label: "Schedule", Value: policy.Schedule, Help: "A cron expression, such as 17 3 * * *. Empty turns scheduled backups off."},
		{Name: "zone", Label: "Time zone", Value: policy.TimeZone, Help: "Such as Europe/Paris. The default is UTC."},
		kept("last", "Newest backups to keep", policy.Keep.Last), kept("daily", "Daily backups to keep", policy.Keep.Daily),
		kept("weekly", "Weekly backups to keep", policy.Keep.Weekly), kept("monthly", "Monthly backups to keep", policy.Keep.Monthly),
		{Name: "exclude", Label: "Excluded modules", Value: strings.Join(policy.Exclude, ", "), Help: "Names, in which * matches any text."},
	}}, nil
}

func planBackupSchedule(r *request) (*plan, error) {
	policy := api.BackupPolicy{Schedule: r.value("schedule"), TimeZone: r.value("zone"), Exclude: r.listValue("exclude"), Keep: api.BackupRetention{
		Last: r.numberValue("last"), Daily: r.numberValue("daily"), Weekly: r.numberValue("weekly"), Monthly: r.numberValue("monthly"),
	}}
	when := planStep{Title: "write no scheduled backups"}
	if policy.Schedule != "" {
		if _, err := schema.ParseSchedule(policy.Schedule, ""); err != nil {
			return nil, invalidField("schedule", "%v", err)
		}
		if _, err := schema.ParseSchedule(policy.Schedule, policy.TimeZone); err != nil {
			return nil, invalidField("zone", "%v", err)
		}
		when = planStep{Title: "back up at " + policy.Schedule, Detail: policy.TimeZone}
	}
	if policy.Keep.Last == 0 {
		return nil, invalidField("last", "keep at least one backup")
	}
	p := callPlan("Set the backup schedule", "Save", backToBackups, api.BackupPolicySet, policy, when,
		planStep{Title: "keep " + describeRetention(policy), Detail: "Each module's next backup deletes the others, except those within --keep-hours."})
	if len(policy.Exclude) > 0 {
		p.Steps = append(p.Steps, planStep{Title: "skip " + strings.Join(policy.Exclude, ", ")})
	}
	return p, nil
}
