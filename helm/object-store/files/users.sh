#!/bin/sh
# Write the object store's user list: an administrator, and each restricted user that has a Secret. The credentials are
# JSON-escaped, so they can contain any character.
set -eu
umask 077

refuse() {
    echo "users.sh: $1" >&2
    exit 1
}

quote() { # Print the named environment variable as a JSON string.
    LC_ALL=C awk -v name="$1" 'BEGIN {
        for (code = 1; code < 32; code++) quoted[sprintf("%c", code)] = sprintf("\\u%04x", code)
        quoted["\""] = "\\\""
        quoted["\\"] = "\\\\"
        value = ENVIRON[name]
        for (place = 1; place <= length(value); place++) {
            one = substr(value, place, 1)
            text = text (one in quoted ? quoted[one] : one)
        }
        printf "\"%s\"", text
    }'
}

user() { # Print a user, given its name, the prefix of its variables, and its actions or its policyNames.
    printf '{"name": "%s", "credentials": [{"accessKey": %s, "secretKey": %s}], "%s": [%s]}' \
        "$1" "$(quote "$2_ACCESS_KEY_ID")" "$(quote "$2_SECRET_ACCESS_KEY")" "${4:-actions}" "$3"
}

# Training reads and writes objects. It can change neither a package nor a bucket's rules, such as its lifecycle.
# SeaweedFS authorizes a request for a bucket as one for the object in its `prefix`, so writes must have none.
WRITES='"s3:PutObject", "s3:DeleteObject", "s3:PutObjectTagging", "s3:CreateMultipartUpload", "s3:UploadPart",
    "s3:UploadPartCopy", "s3:CompleteMultipartUpload", "s3:AbortMultipartUpload"'
export TRAINING_POLICY='{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": ["arn:aws:s3:::*"]},
    {"Effect": "Allow", "Action": ['"$WRITES"'], "Resource": ["arn:aws:s3:::*/*"],
        "Condition": {"Null": {"s3:prefix": "true"}}},
    {"Effect": "Deny", "Action": ['"$WRITES"'], "Resource": ["arn:aws:s3:::*/artifacts/package/*",
        "arn:aws:s3:::*/./*", "arn:aws:s3:::*/../*"]}]}'

[ -n "${AWS_ACCESS_KEY_ID:-}" ] || refuse "AWS_ACCESS_KEY_ID is empty: add the access key to the object store's Secret"
[ -n "${AWS_SECRET_ACCESS_KEY:-}" ] || refuse "AWS_SECRET_ACCESS_KEY is empty: add the secret key to the object store's Secret"
case $AWS_ACCESS_KEY_ID in
*[[:cntrl:]]*) refuse "AWS_ACCESS_KEY_ID contains a line break or another control character, which is invalid in a request: \
recreate the Secret without it" ;;
esac
users=$(user sluice AWS '"Admin", "Read", "Write", "List", "Tagging"')
if [ -n "${READER_ACCESS_KEY_ID:-}" ] && [ -n "${READER_SECRET_ACCESS_KEY:-}" ]; then
    users="$users, $(user reader READER '"Read", "List"')"
fi
if [ -n "${ARTIFACTS_ACCESS_KEY_ID:-}" ] && [ -n "${ARTIFACTS_SECRET_ACCESS_KEY:-}" ]; then
    actions=
    for bucket in ${ARTIFACT_BUCKETS:-}; do
        actions="${actions:+$actions, }\"Admin:$bucket\""
    done
    users="$users, $(user artifacts ARTIFACTS "$actions")"
fi
if [ -n "${TRAINING_ACCESS_KEY_ID:-}" ] && [ -n "${TRAINING_SECRET_ACCESS_KEY:-}" ]; then
    users="$users, $(user training TRAINING '"training"' policyNames)"
fi
printf '{"identities": [%s], "policies": [{"name": "training", "content": %s}]}\n' "$users" "$(quote TRAINING_POLICY)" >"$1"
