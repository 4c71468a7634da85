"""Hosts and images match only at boundaries."""

import pytest
from sluice_base.allowlist import format_host, is_image_listed, is_url_listed

HOSTS = {
    "fraud.shop": (
        "http://fraud.shop https://FRAUD.Shop/v2 http://fraud.shop:80 https://fraud.shop:443",
        (
            "http://fraud.shop:8080 http://fraud.shop:443 http://fraud.shop:0 http://fraud.shop."
            " http://xfraud.shop http://a.fraud.shop http://fraud.shop.example ftp://fraud.shop"
            " http://fraud.shop@example http://example/fraud.shop http://fraud.shop:65616"
        ),
    ),
    "Fraud.shop.:8080": ("http://fraud.shop.:8080", "http://fraud.shop:8080 http://fraud.shop."),
    "https://fraud.shop": ("https://fraud.shop", "http://fraud.shop http://fraud.shop:443"),
    "*.shop.example:*": (
        "http://a.shop.example:1 https://a.b.shop.example",
        "http://shop.example http://ashop.example http://.shop.example http://a..shop.example",
    ),
    "127.0.0.1:81": ("http://127.0.0.1:81", "http://127.0.0.10:81 http://127.1:81"),
    "[::1]:81": ("http://[::1]:81", "http://[::1] http://[::1:81] http://[::1"),
    "*.0.0.1": ("", "http://127.0.0.1"),
    "*": ("", "http://fraud.shop"),
    "": ("", "http://fraud.shop http://"),
}
IMAGES = {
    "r.example/ml": (
        "r.example/ml r.example/ml/a/b:1.0 r.EXAMPLE/ml/a",
        "r.example/ml-2/a r.example/ml/../a r.example/ml//a r.example:5000/ml/a x/r.example/ml",
    ),
    "r.example": ("r.example/a", "r.example r.example:5000 r.example.com/a r.example./a"),
    "localhost:5000": ("localhost:5000/a:1", "localhost:50001/a localhost/a"),
    "docker.io/library/python": ("python:3 docker.io/python index.docker.io/python", "python/a"),
    "docker.io/team": ("team/a", "team docker.io/team tEam/a team.example/a"),
    "": ("", "python"),
}


@pytest.mark.parametrize("entry", HOSTS)
def test_an_entry_allows_only_its_hosts(entry):
    allowed, refused = map(str.split, HOSTS[entry])
    assert [url for url in allowed + refused if is_url_listed(url, [entry])] == allowed
    assert all(is_url_listed(url, [format_host(url)]) for url in allowed)


@pytest.mark.parametrize("entry", IMAGES)
def test_an_entry_allows_only_its_images(entry):
    allowed, refused = map(str.split, IMAGES[entry])
    listed = [one for one in allowed + refused if is_image_listed(f"{one}@sha256:{0:064}", [entry])]
    assert listed == allowed
