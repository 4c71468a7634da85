"""Real-world kubeconfigs are interpreted as kubectl interprets them."""

import json
import os
from datetime import UTC, datetime, timedelta

import pytest
import yaml
from kubernetes.config import ConfigException
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError, LoginError
from sluice_kube.login import default_namespace, find_proxy, login
from sluice_kube.resources import LEASE
from support.kube.endpoint import endpoint
from support.messages import raises


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Write a kubeconfig with one context, and return its path."""
    for name in ("HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "KUBECONFIG"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.lower(), raising=False)

    def write_one(name, current="", user=None, **cluster):
        path = tmp_path / name
        whole = {"server": f"https://{name}.example:6443", **cluster}
        context = {"cluster": name, "user": name, "namespace": f"of-{name}"}
        document = {
            "clusters": [{"name": name, "cluster": whole}],
            "users": [{"name": name, "user": user or {"token": name}}],
            "contexts": [{"name": name, "context": context}],
            "current-context": current,
        }
        path.write_text(yaml.safe_dump(document))
        return path

    return write_one


def test_the_first_current_context_of_several_files_wins(write, tmp_path, monkeypatch):
    files = [tmp_path / "absent", tmp_path / "empty", write("a"), write("b", "b"), write("c", "c")]
    files[1].touch()
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(map(str, files)))
    assert (login().host, default_namespace()) == ("https://b.example:6443", "of-b")
    assert login(context="a").host == "https://a.example:6443"
    assert default_namespace(context="a") == "of-a"


def test_a_kubeconfig_is_used_in_a_pod_if_the_environment_names_it(write, monkeypatch):
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "443")
    monkeypatch.setenv("KUBECONFIG", str(write("a", "a")))
    assert (login().host, default_namespace()) == ("https://a.example:6443", "of-a")
    monkeypatch.setenv("KUBECONFIG", "/absent")
    with pytest.raises(LoginError, match="token"):
        login()


def test_in_a_pod_the_namespace_of_the_context_comes_first(write, tmp_path, monkeypatch):
    (own := tmp_path / "namespace").write_text("of-pod\n")
    monkeypatch.setattr("sluice_kube.login._NAMESPACE_OF_POD", own)
    monkeypatch.setenv("KUBECONFIG", str(path := write("a", "a")))
    assert default_namespace() == "of-a"
    path.write_text(path.read_text().replace("namespace: of-a", ""))
    assert (default_namespace(), default_namespace(path)) == ("of-pod", "default")


def test_a_missing_current_context_reports_how_to_choose_one(write):
    with raises(LoginError, "NoCurrentContext", "/a:", "use-context"):
        login(write("a"))


def test_a_token_that_changes_in_its_file_is_read_again(write, tmp_path, monkeypatch):
    now = [1000.0]
    monkeypatch.setattr("sluice_kube.login.time.monotonic", lambda: now[0])
    file = tmp_path / "token"
    file.write_text("one\n")
    configuration = login(write("a", "a", {"tokenFile": "token"}))
    seen = []
    for text in ("two\n", "", None):
        seen.append(configuration.get_api_key_with_prefix("authorization"))
        file.unlink() if text is None else file.write_text(text)
        now[0] += 61
    seen.append(configuration.get_api_key_with_prefix("authorization"))
    assert seen == ["Bearer one", "Bearer two", "Bearer two", "Bearer two"]


def test_a_command_that_fails_to_log_in_is_named(write):
    run = {"apiVersion": "client.authentication.k8s.io/v1", "command": "false"}
    with raises(LoginError, "CredentialPluginFailed", "`false`"):
        login(write("a", "a", {"exec": run}))


def test_a_login_that_cannot_be_renewed_is_a_cluster_error(write):
    configuration = login(write("a", "a"))

    def fail(_):
        raise ConfigException("Token file exists but empty.")

    configuration.refresh_api_key_hook = fail
    with raises(LoginError, "LoginRenewalFailed", "a.example", "Token file"):
        KubernetesClient(configuration).get(LEASE, "sluice", "x")


def counting_command(**status):
    """A user whose token is the number of times that the command has run."""
    version = "client.authentication.k8s.io/v1"
    said = {"apiVersion": version, "kind": "ExecCredential", "status": {"token": "%d", **status}}
    words = ["-c", 'echo >> runs; printf "$0" $(wc -l < runs)', json.dumps(said)]
    return {"exec": {"apiVersion": version, "command": "sh", "args": words}}


def test_a_command_is_run_again_after_a_401_but_not_after_each(write):
    with endpoint() as server:
        server.code = 401
        client = KubernetesClient(login(write("a", "a", counting_command(), server=server.url)))
        write("a", "another", counting_command(), server=server.url)
        for _ in range(2):
            with pytest.raises(ForbiddenError):
                client.get(LEASE, "sluice", "x")
    tokens = [one.headers["Authorization"] for one in server.asked]
    assert tokens == ["Bearer 1", "Bearer 2", "Bearer 2"]


def test_a_token_of_a_few_minutes_is_not_fetched_for_each_request(write):
    end = f"{datetime.now(UTC) + timedelta(minutes=4):%Y-%m-%dT%H:%M:%SZ}"
    known = login(write("a", "a", counting_command(expirationTimestamp=end)))
    assert len({known.get_api_key_with_prefix("authorization") for _ in range(3)}) == 1


def test_a_renewed_login_never_leads_to_another_cluster(write):
    known = login(write("a", "a"))
    write("a", "a", server="https://b.example")
    with raises(LoginError, "ClusterChanged", "https://b.example"):
        known.renew()


def test_system_certificates_are_used_without_a_certificate_authority(write, tmp_path, monkeypatch):
    (tmp_path / "company.pem").touch()
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "company.pem"))
    assert login(write("a", "a")).ssl_ca_cert == str(tmp_path / "company.pem")


def test_requests_impersonate_the_user_that_the_kubeconfig_names(write):
    user = {"as": "jo", "as-uid": "7", "as-groups": ["a", "b"], "as-user-extra": {"x/y": ["z"]}}
    with endpoint() as server:
        KubernetesClient(login(write("a", "a", user, server=server.url))).request("POST", "/")
    names = ("User", "Uid", "Group", "Extra-x%2Fy")
    sent = [server.asked[0].headers.get_all(f"Impersonate-{name}") for name in names]
    assert sent == [["jo"], ["7"], ["a", "b"], ["z"]]


def test_impersonating_groups_requires_a_user(write):
    with raises(LoginError, "MissingImpersonatedUser", "`as-groups`", "`as`"):
        login(write("a", "a", {"as-groups": ["a"]}))


def test_requests_go_through_the_proxy_of_the_cluster(write):
    with endpoint() as proxy:
        proxy.body = b'{"metadata": {"name": "x"}}'
        url = proxy.url.replace("://", "://jo:p%40ss@")
        path = write("a", "a", server="http://127.0.0.1:1", **{"proxy-url": url})
        assert KubernetesClient(login(path)).get(LEASE, "sluice", "x") is not None
    (asked,) = proxy.asked
    assert asked.path.startswith("http://127.0.0.1:1/apis/coordination.k8s.io/v1/")
    assert asked.headers["Proxy-Authorization"] == "Basic am86cEBzcw=="


def test_an_unsupported_proxy_is_rejected_with_a_remedy(write):
    with raises(LoginError, "UnsupportedProxy", "socks5://127.0.0.1:1", "kubectl proxy"):
        login(write("a", "a", **{"proxy-url": "socks5://127.0.0.1:1"}))


@pytest.mark.parametrize(
    ("host", "proxy"),
    [
        ("a.example", "http://proxy.test:3128"),
        ("127.0.0.1", ""),
        ("localhost", ""),
        ("[::1]", ""),
        ("10.1.2.3", ""),
        ("11.1.2.3", "http://proxy.test:3128"),
        ("api.corp.test", ""),
        ("api.other.test", ""),
        ("apicorp.test", "http://proxy.test:3128"),
    ],
)
def test_proxy_variables_are_interpreted_as_in_kubectl(host, proxy, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", "proxy.test:3128")
    monkeypatch.setenv("NO_PROXY", "10.0.0.0/8, .corp.test,*.other.test")
    assert find_proxy(f"https://{host}:6443") == proxy
