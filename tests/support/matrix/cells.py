"""The expected result of each trouble on each path. The test's docstring explains the cells."""

MATRIX = """
trouble              compare   training  backtest  shadow    canary   log_only  batch     stream    monitor
none_better          safe      safe      safe      safe      safe     safe      safe      safe      safe
none_equal           safe      safe      safe      safe      safe     safe      safe      safe      safe
none_worse           harm      harm      harm      harm      harm     harm      harm      harm      harm
capitals_and_spaces  safe      spelling  safe      safe      safe     safe      safe      safe      safe
mixed_case           harm      spelling  harm      harm      harm     harm      harm      harm      waits
booleans_for_codes   safe      type      safe      safe      safe     safe      safe      safe      safe
floats_for_codes     safe      safe      safe      safe      safe     safe      safe      safe      safe
dotted_codes         harm      harm      harm      harm      harm     harm      harm      harm      harm
null_markers         harm      harm      label     harm      label    harm      harm      harm      label
new_class            harm      harm      harm      harm      waits    harm      harm      harm      harm
renamed_class        renamed   renamed   renamed   renamed   renamed  renamed   renamed   renamed   harm
class_without_labels safe      safe      safe      safe      safe     safe      safe      safe      safe
shifted_codes        chance    chance    chance    chance    chance   chance    chance    chance    harm
inverted_labels      chance    chance    chance    chance    chance   chance    chance    chance    harm
labels_of_other_rows chance    chance    chance    chance    waits    chance    chance    chance    harm
cents                unit      unit      unit      unit      unit     unit      unit      unit      harm
partly_cents         unit      harm      harm      harm      waits    unit      harm      harm      harm
currency_format      safe      safe      safe      safe      safe     number    safe      number    safe
decimal_comma        safe      safe      safe      safe      safe     safe      safe      safe      safe
placeholder          marker    harm      harm      harm      waits    marker    harm      harm      harm
nan_labels           safe      safe      safe      safe      safe     safe      safe      safe      safe
infinite_labels      number    harm      harm      harm      number   harm      harm      harm      number
rare_amounts         harm      harm      harm      waits     waits    waits     waits     waits     waits
heavy_tails          outlier   outlier   outlier   outlier   waits    waits     outlier   outlier   outlier
float32_scores       safe      safe      safe      safe      safe     safe      safe      safe      safe
repeated_rows        copies    copies    copies    copies    waits    copies    copies    copies    copies
few_labels           waits     waits     waits     waits     coverage waits     waits     waits     waits
unlabelled_days      gap       gap       gap       gap       waits    gap       gap       gap       drift
few_days             days      days      days      days      waits    days      days      days      -future
time_zones           days      days      days      -zone     -zone    -zone     -zone     -zone     -zone
selective_labels     biased    waits     biased    biased    coverage biased    biased    biased    biased
only_positives       one-class one-class one-class one-class coverage one-class one-class one-class one-class
candidate_fails      failed    failed    failed    harm      harm     harm      failed    harm      -output
heavy_rows_lost      harm      harm      harm      waits     ignored  -weight   waits     waits     ignored
missing_weights      weight    weight    weight    weight    ignored  -weight   weight    weight    ignored
rare_class_lost      waits     waits     waits     waits     waits    waits     waits     waits     harm
common_positive      common    common    common    common    waits    common    common    common    waits
custom_loss_better   safe      safe      safe      safe      unjudged safe      safe      safe      safe
custom_loss_worse    harm      harm      harm      harm      unjudged harm      harm      harm      harm
costly_class_lost    harm      harm      harm      harm      waits    harm      harm      harm      harm
undefined_loss       loss      loss      loss      loss      unjudged loss      loss      loss      loss
"""  # noqa: E501 - a table
CAUSES = {
    "type": "is not of type integer",
    "spelling": "use one spelling",
    "label": "not a class of the model|is not one of",
    "renamed": "another name for the class|use these spellings",
    "chance": "than chance|are lower for the class",
    "unit": "another scale|another unit",
    "number": "not a finite number|is not finite|send a plain number",
    "marker": "placeholder|seems to mean unknown",
    "outlier": "very large errors",
    "copies": "duplicated rows|are copies",
    "gap": "days without any label",
    "days": "so few days",
    "biased": "labels are selective|depends? on the prediction",
    "one-class": "the same outcome|only the class|every label in|almost none is for a row",
    "coverage": "too few labels",
    "failed": "no prediction for|rejects .*rows|predictions are NaN",
    "weight": "the weight 'w' is missing|no valid weight",
    "ignored": "cannot be judged by the objective's weight|Decay by the weight 'w' cannot be",
    "unjudged": "cannot be judged by the objective's custom loss",
    "loss": "loss is negative or not a finite number",
    "common": "the more common (class|one)",
    "drift": "prediction has drifted",
}
"""Patterns that the output must contain."""
IMPOSSIBLE = {
    "-zone": "The ledger dates a prediction by the clock, so no column of local times is read",
    "-future": "The monitor reports on the days that it has seen, and claims nothing about others",
    "-output": "A failed request has no prediction to monitor. Error gates and alerts count it",
    "-weight": "A deployment in log-only mode cannot declare a weight",
}
