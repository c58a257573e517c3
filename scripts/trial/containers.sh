# shellcheck shell=bash
# The steps of scripts/run that deploy the examples with containers, update examples/uploads under requests, and break it.
app=https://uploads.localhost:8443
first_greeting="hello from the first commit of $stamp"
second_greeting="hello from the second commit of $stamp"

request_app() { request --cacert "$dir/routes-ca.pem" "$@"; }
app_serves() { [[ $(request_app $app) == *"$1"* ]]; }

# The application's deploy would add both by itself, but only after its build.
deploy_providers() {
  # Leave ports 80 and 443 to whatever else runs on this machine.
  mesh assign ingress --node $node --set listen-address=127.0.0.1 --set http-port=8480 --set https-port=8443
  mesh deploy ingress --soak 0
  mesh deploy postgres --soak 0
}

deploy_application() {
  local module providers
  step "deploying an application with a Dockerfile, a database and uploaded files"
  copy_examples uploads site motd cache
  deploy_providers &>"$dir/providers.log" &
  providers=$!
  show mesh registry import "$(scripts/base-image)" local.mesh/debian-node:latest
  echo "$first_greeting" >"$work/uploads/greeting.txt"
  echo "$stamp" >"$work/site/files/built.txt"
  echo "$stamp" >"$work/motd/built.txt"
  sed -i "s|\"description\": \"|&[$stamp] |" "$work/cache/module.json"
  commit "Greet"
  watch_repository
  await_behind uploads
  for_all_behind build
  for module in site motd cache; do show mesh assign $module --node $node; done
  wait $providers || { cat "$dir/providers.log"; fail "cannot deploy the ingress and PostgreSQL"; }
  show mesh deploy uploads --soak 0
  for_all_behind push --soak 0
  mesh cert ca >"$dir/routes-ca.pem"
  app_serves "$first_greeting" || { mesh node show $node; fail "$app does not serve the first greeting"; }
}

update_application() {
  local upload deploy behind requests=0 failed=0
  step "updating the application while it serves requests"
  upload=$(request_app --data-binary @LICENSE $app/files)
  request_app $app
  echo "$second_greeting" >"$work/uploads/greeting.txt"
  commit "Change the greeting"
  await_behind uploads
  for_all_behind build
  app_serves "$first_greeting" || fail "the application changed without a deploy"

  # Alternate reads and uploads, without retries, for as long as the deploy runs.
  show mesh deploy uploads --soak 2s &
  deploy=$!
  while kill -0 $deploy 2>/dev/null; do
    request_app $app >/dev/null || failed=$((failed + 1))
    request_app --data "$stamp" $app/files >/dev/null || failed=$((failed + 1))
    requests=$((requests + 2))
  done
  wait $deploy || fail "the second deploy failed"
  echo "failed requests during the deploy: $failed of $requests"
  [ $failed -eq 0 ] || fail "the second deploy dropped requests"

  app_serves "$second_greeting" || fail "$app does not serve the second greeting"
  request_app $app
  request_app "$app$upload" | cmp -s - LICENSE || fail "the update lost $upload"
  behind=$(mesh behind -o json)
  if grep -qE '"module": "(page|uploads|site|motd|cache)"' <<<"$behind"; then mesh behind; fail "an example is still behind"; fi
  echo "the second commit runs, and the earlier upload is intact"
}

release_bad_commit() {
  local deploy status=0 requests=0 failed=0
  step "releasing a commit that passes its health check, but breaks the first page"
  sed -i 's/count(\*) FROM uploads/count(*) FROM upload/' "$work/uploads/server.ts"
  commit "Misspell the name of a table"
  await_behind uploads
  show mesh deploy uploads &
  deploy=$!
  while kill -0 $deploy 2>/dev/null; do
    app_serves "$second_greeting" || failed=$((failed + 1))
    requests=$((requests + 1))
    sleep 0.1
  done
  wait $deploy || status=$?
  [ $status -eq 4 ] || fail "the bad deploy exited with $status, instead of 4"
  echo "Mesh took the commit back; failed requests of the visitor: $failed of $requests"
  [ $failed -eq 0 ] || fail "a visitor has seen the bad commit"
  step "reverting that commit"
  examples_git revert --no-commit HEAD
  commit "Correct the name of the table"
  await_behind uploads
  show mesh deploy uploads --soak 0
}
