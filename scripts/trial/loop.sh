# shellcheck shell=bash
# The step of scripts/run that takes two commits of examples/page through the loop.
page=http://127.0.0.1:8084/

expect_page() { # expect_page TEXT PROBLEM
  local served
  echo "\$ curl $page"
  served=$(request $page) || true
  echo "$served"
  [ "$served" = "$1" ] || { mesh node show $node; fail "$2"; }
}

show_loop() {
  local first="the first commit of $stamp" second="the second commit of $stamp"
  step "releasing a first commit"
  create_repository
  copy_examples page
  echo "$first" >"$work/page/www/index.html"
  commit "Add a page"
  watch_repository
  await_behind page
  for_all_behind build
  show mesh assign page --node $node
  show mesh plan
  for_all_behind push --soak 0
  expect_page "$first" "$page does not serve the first commit"

  step "releasing a second commit, which changes nothing until the push"
  echo "$second" >"$work/page/www/index.html"
  commit "Change the page"
  await_behind page
  for_all_behind build
  expect_page "$first" "the page changed without a push"
  show mesh plan
  for_all_behind push --soak 0
  expect_page "$second" "$page does not serve the second commit"
}
