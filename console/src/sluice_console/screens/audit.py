"""The audit screen."""

from fastapi import APIRouter

router = APIRouter()
