"""What a package records about feature views, and the fields that clients send."""

from sluice_package.contract import Contract
from sluice_package.manifest import manifest_of
from sluice_package.schema import Column, Schema
from sluice_package.views import PackagedView, PackagedViews, build_request_contract

VIEWS = "sluice/views.json"
AMOUNT = Column(name="amount", type="float", minimum=0)
SHOP = Column(name="shop", type="string", categories=("north", "south"), personal=True)
SPENT = Column(name="spent", type="float")
VIEW = PackagedView(name="spending", digest="", spec={}, source={}, features=("spent",))
BY_SHOP = PackagedViews(views=(VIEW,), keys=(SHOP,))


def list_request_fields(*inputs: Column) -> tuple[Column, ...]:
    contract = Contract(input=Schema(columns=inputs), target="late")
    return build_request_contract(contract, BY_SHOP).input.columns


def test_clients_send_any_key_instead_of_the_features():
    any_shop = Column(name="shop", type="string", personal=True)
    assert list_request_fields(SPENT, AMOUNT) == (any_shop, AMOUNT)


def test_a_key_that_is_an_input_keeps_its_place_and_its_rules():
    assert list_request_fields(AMOUNT, SHOP, SPENT) == (AMOUNT, SHOP)


def test_only_a_package_with_views_has_the_format_that_older_servers_refuse():
    files = {"MLmodel": "0" * 64}
    assert (manifest_of(files).format, manifest_of(files | {VIEWS: "0" * 64}).format) == (1, 2)
