#!/usr/bin/env bash
# Logs in to Dragnet's web server through Keycloak's form, as a browser does.
#
#   keycloak-login.sh WEB_URL USER
#
# USER is one of keycloak-realm.json. Prints the URL at which the login ended, and on the next line the session.
set -euo pipefail

web=${1%/} user=$2
cookies=$(mktemp)
trap 'rm -f "$cookies"' EXIT
browse() { curl --silent --show-error --noproxy '*' --max-time 60 --location --cookie "$cookies" --cookie-jar "$cookies" "$@"; }

page=$(browse "$web/api/v1/auth/oidc/start")
action=$(sed -n 's/.*<form[^>]* action="\([^"]*\)".*/\1/p' <<<"$page" | sed 's/&amp;/\&/g')
if [ -z "$action" ]; then
    echo "the login page has no form: $page" >&2
    exit 1
fi
browse --output /dev/null --write-out '%{url_effective}\n' --data "username=$user" --data password=dummy-password "$action"
browse --header 'x-requested-with: dragnet' "$web/api/v1/session"
